package baton

import (
	"context"
	"fmt"
	"iter"
)

// Lead campaigns in an election and calls work while this client leads. Other clients see value, such as an address.
//
// Each call of work has its own context and [Hold], which end when it returns. After an error, or a
// loss that the cluster may not know of, Lead keeps the term for one [Options.StopMargin], so that
// the goroutines of work can stop.
//
// If the leadership is lost, the context of work is cancelled, and Lead campaigns again once work
// has returned, whatever its result. If work returns during a suspension, Lead confirms the term,
// and then calls work again with the same token. Work that calls Resume itself must continue with
// the new context.
//
// Lead outlasts outages. Work that still leads may fail with [ErrUnavailable], [ErrOutcomeUnknown],
// or a loss with the code [LossSuspended] or [LossRenewalFailed], also wrapped or joined. With
// [Options.SessionGrace], Lead then confirms the term and calls work again with the same token.
// Without it, Lead resigns and campaigns again. It also campaigns again if the term was released,
// and work then returns [context.Canceled] or [ErrLost]. Lead returns any other result after resigning.
//
// Lead also ends with ctx, with [ErrClosed] when the client is closed, or with [ErrLost] if ctx carries a hold that is lost.
func (c *Client) Lead(ctx context.Context, election, value string, work func(context.Context, *Hold) error) error {
	return c.Election(election).Lead(ctx, value, work)
}

// Lead is [Client.Lead] with options, which apply to each campaign.
func (e *Election) Lead(ctx context.Context, value string, work func(context.Context, *Hold) error, options ...AcquireOption) error {
	return (&campaign{election: e, value: value, options: options, work: work}).run(ctx)
}

// Election is a leader election. Candidates lead in order of [CandidatePriority], and then in FIFO order.
type Election struct {
	c    *Client
	name string
}

// Election returns the election with this name. To take part for the life of a process, use [Client.Lead].
func (c *Client) Election(name string) *Election { return &Election{c, name} }

func (e *Election) acquisition(value string, options []AcquireOption) *acquisition {
	return e.c.acquisition("election", e.name, append([]AcquireOption{Value(value)}, options...)...)
}

// Campaign waits until this client leads, like [Client.Lock]. Change the value with [Hold.Proclaim], and resign with
// [Hold.Release].
func (e *Election) Campaign(ctx context.Context, value string, options ...AcquireOption) (*Hold, error) {
	return e.acquisition(value, options).hold(ctx)
}

// With leads for one term while work runs, like [Client.WithLock].
func (e *Election) With(ctx context.Context, value string, work func(context.Context, *Hold) error, options ...AcquireOption) error {
	return e.acquisition(value, options).run(ctx, work)
}

// Leader is the leader of an election.
type Leader struct {
	// Value is the text that the leader has proclaimed.
	Value string
	// Token is the leader's fencing token. A later leader has a higher one.
	Token int64
	// Label describes the leader's process.
	Label string
}

type electionUpdate struct {
	Leader *struct {
		Value string
		Token int64 `json:"fencing_token,string"`
		Label string
	}
}

// Leader returns the current leader, or nil if there is none.
func (e *Election) Leader(ctx context.Context) (leader *Leader, err error) {
	for leader, err = range e.Observe(ctx) {
		break
	}
	return leader, err
}

// Observe yields the current leader and then each change, with nil while there is no leader. It may skip a leader, but
// goes back to an earlier one only after a reset or restore of the cluster.
//
// After the first leader, the sequence outlasts outages. It ends with an error, such as that of ctx.
func (e *Election) Observe(ctx context.Context) iter.Seq2[*Leader, error] {
	return func(yield func(*Leader, error) bool) {
		var last Leader
		first, what := true, fmt.Sprintf("the observer of election %q", e.name)
		for update, err := range feed[electionUpdate](ctx, e.c.t, what, "/v1/election/observe", object{"election": e.name}) {
			if err != nil {
				yield(nil, err)
				return
			}
			var current Leader
			if update.Leader != nil {
				current = Leader(*update.Leader)
			}
			changed := first || current.Token != last.Token || current.Value != last.Value
			last, first = current, false
			if changed && !yield((*Leader)(update.Leader), nil) {
				return
			}
		}
	}
}
