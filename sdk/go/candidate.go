package baton

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// listenerPatience is how long Resign and Close wait for a listener that may be their caller.
const listenerPatience = time.Second

// Candidate campaigns in the background, and again after each loss, resignation, handover or error.
type Candidate struct {
	campaign campaign
	listener func(isLeader bool, term *Hold)
	// value is the one that each term begins with.
	value  string
	cancel context.CancelCauseFunc
	// ended is closed once err is set.
	ended chan struct{}
	err   error

	mu sync.Mutex
	// term is the handle of the current or last term.
	term *Hold
	// released is closed once that term has been released.
	released chan struct{}
	// returned is closed once the latest call of the listener has returned.
	returned chan struct{}
	// refusal is set while the cluster refuses the campaign.
	refusal error
	// changed is closed and replaced when term or refusal changes.
	changed chan struct{}
}

// OnTerm adds a listener to [Election.Candidate] that also receives the handle of the term. It is
// called like onChange, and after it. The handle's context ends with the term, even while the
// listener is still starting the leader's work.
func OnTerm(listener func(isLeader bool, term *Hold)) AcquireOption {
	return func(a *acquisition) { a.onTerm = listener }
}

// Candidate starts a background candidate. Unless onChange is nil, it receives the start (true) and
// the end (false) of each term, in order and in another goroutine; see also [OnTerm]. A suspension
// ends a term, and the next one can have the same token.
//
// The candidate releases a term only after onChange(false) has returned, so stop the leader's work
// in that call. The term's handle has already ended by then. [Client.Close] waits for the call up
// to [Options.CloseTimeout], and [Hold.Release] and [Hold.HandOver] up to one stop margin. A panic
// of onChange(true) ends the term.
//
// The candidate ends only with [Candidate.Close], ctx, the client, or the loss of a hold that ctx
// carries. It retries after any error, which [Client.Health] reports meanwhile.
func (e *Election) Candidate(ctx context.Context, value string, onChange func(isLeader bool), options ...AcquireOption) *Candidate {
	a := e.acquisition(value, options)
	c := &Candidate{value: a.value(), ended: make(chan struct{}), changed: make(chan struct{})}
	c.listener = func(isLeader bool, term *Hold) {
		if onChange != nil {
			onChange(isLeader)
		}
		if a.onTerm != nil {
			a.onTerm(isLeader, term)
		}
	}
	c.campaign = campaign{
		election: e, value: value, options: options, work: c.serve,
		retries:   &retries{c: e.c, name: fmt.Sprintf("the candidate in election %q", e.name)},
		onVerdict: func(refusal error) { c.update(func() { c.refusal = refusal }) },
	}
	ctx, c.cancel = context.WithCancelCause(ctx)
	go func() {
		defer close(c.ended)
		defer c.cancel(nil)
		defer c.campaign.retries.clear()
		if c.err = c.campaign.run(ctx); ctx.Err() == nil && e.c.stopping.Err() == nil {
			e.c.t.log.Warn("baton: a candidate has stopped", "election", e.name, "error", c.err)
		}
	}()
	return c
}

// serve is the leader's work. It returns the failure of the listener's first call.
func (c *Candidate) serve(ctx context.Context, h *Hold) error {
	h.listened = make(chan struct{})
	defer close(h.listened)
	c.update(func() { c.term, c.released = h, c.campaign.released })
	started := c.call(true, h)
	<-ctx.Done()
	h.endRun()
	go c.watchListener(h)
	result := <-started
	if err := <-c.call(false, h); err != nil {
		h.s.t.log.Error("baton: a listener has failed", "election", h.name, "error", err)
	}
	return result
}

// watchListener fails the health check while the listener keeps an ended term beyond the close timeout.
func (c *Candidate) watchListener(term *Hold) {
	client := c.campaign.election.c
	select {
	case <-term.listened:
	case <-time.After(client.closeTimeout):
		client.failures.Store(term, newError(ErrBusy, "the listener of %s has not returned within the close timeout", c.campaign.retries.name))
		<-term.listened
		client.failures.Delete(term)
	}
}

// call starts a call of the listener, whose failure ends the term.
func (c *Candidate) call(isLeader bool, h *Hold) <-chan error {
	result, returned := make(chan error, 1), make(chan struct{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.returned = returned
	go func() {
		defer close(result)
		defer close(returned)
		hasReturned := false
		defer func() {
			if !hasReturned {
				result <- crashError(recover())
				h.endRun()
			}
		}()
		c.listener(isLeader, h)
		hasReturned = true
	}()
	return result
}

func (c *Candidate) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	close(c.changed)
	c.changed = make(chan struct{})
}

// isCurrent also reads the context, which the candidate's context can end before the run ends.
func isCurrent(term *Hold) bool {
	return term != nil && term.Check() == nil && term.Context().Err() == nil
}

func (c *Candidate) latestTerm() *Hold {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term
}

// Leadership returns the current term, or nil while the candidate does not lead. Like [Hold.Check], it reads the clock.
func (c *Candidate) Leadership() *Hold {
	if h := c.latestTerm(); isCurrent(h) {
		return h
	}
	return nil
}

// IsLeader reports whether the candidate has a [Candidate.Leadership].
func (c *Candidate) IsLeader() bool { return c.Leadership() != nil }

// Leader returns the leader, which is this candidate exactly while [Candidate.IsLeader] is true.
// Otherwise it asks the cluster, and returns another leader or nil.
func (c *Candidate) Leader(ctx context.Context) (*Leader, error) {
	e := c.campaign.election
	var status LockStatus
	var err error
	term := c.latestTerm()
	leads := isCurrent(term)
	if !leads {
		status, err = e.Status(ctx)
		term = c.latestTerm()
		leads = isCurrent(term)
	}
	if leads {
		term.s.lock()
		defer term.s.unlock()
		return &Leader{term.value, term.token, e.c.label}, nil
	}
	if len(status.Holders) == 0 {
		return nil, err
	}
	// The cluster knows of a term before the candidate does, and for longer.
	leader := status.Holders[0]
	hasOwnSession := leader.Session != 0 && leader.Session == e.c.SessionID()
	if term != nil && term.token == leader.Token || hasOwnSession && leader.Value == c.value {
		return nil, nil
	}
	return &Leader{leader.Value, leader.Token, leader.Label}, nil
}

// WaitForLeadership returns the current or next term. It fails with the error that has ended the
// campaign, or at the deadline of ctx: as after a [Timeout]. It also fails while the cluster
// refuses the campaign, for example with [ErrDenied], but the campaign continues.
func (c *Candidate) WaitForLeadership(ctx context.Context) (*Hold, error) {
	for {
		select {
		case <-c.ended:
			return nil, c.err
		default:
		}
		c.mu.Lock()
		h, refusal, changed := c.term, c.refusal, c.changed
		c.mu.Unlock()
		switch {
		case isCurrent(h):
			return h, nil
		case refusal != nil:
			return nil, refusal
		}
		select {
		case <-changed:
		case <-c.ended:
		case <-ctx.Done():
			return nil, c.timedOut(contextError(ctx))
		}
	}
}

// timedOut returns the error of a wait whose context has ended. Only the cluster can tell a
// deadline behind another leader from one in an outage.
func (c *Candidate) timedOut(err error) error {
	e := c.campaign.election
	if errors.Is(err, context.DeadlineExceeded) {
		ctx, cancel := context.WithTimeout(context.Background(), allowance)
		defer cancel()
		if _, failure := e.Status(ctx); failure != nil {
			return e.c.t.outageError(err)
		}
	}
	return waitError(err, "election %q was not won in time", e.name)
}

// Resign ends the current or suspended term, if any, and waits for its release until ctx ends, for
// at most [Options.CloseTimeout]. The candidate then campaigns again. Work that the listener waits
// for should call [Hold.Release] instead.
//
// The listener may call Resign. If a call of the listener is in progress and does not return within
// 1 s, Resign therefore returns, and the release follows in the background.
func (c *Candidate) Resign(ctx context.Context) {
	c.mu.Lock()
	h, released, returned := c.term, c.released, c.returned
	c.mu.Unlock()
	if h != nil {
		h.resign()
		c.awaitRelease(ctx, returned, released)
	}
}

// Close resigns and stops campaigning. It waits for onChange(false) and the release, with the same
// limits as [Candidate.Resign]. It is idempotent.
func (c *Candidate) Close() {
	c.mu.Lock()
	returned := c.returned
	c.mu.Unlock()
	c.cancel(newError(ErrClosed, "the candidate is closed"))
	c.awaitRelease(context.Background(), returned, c.ended)
}

// awaitRelease waits for done, unless the caller may be the listener's call that closes returned,
// for which done waits. The wait is bounded, because the listener may also be waiting for the caller.
func (c *Candidate) awaitRelease(ctx context.Context, returned, done <-chan struct{}) {
	e := c.campaign.election
	ctx, cancel := context.WithTimeout(ctx, e.c.closeTimeout)
	defer cancel()
	if returned != nil {
		patience, cancel := context.WithTimeout(ctx, listenerPatience)
		defer cancel()
		if await(patience, returned); !isClosed(returned) && ctx.Err() == nil {
			return
		}
	}
	await(ctx, done)
	if term := c.latestTerm(); !isClosed(done) && term != nil && !isClosed(term.listened) {
		e.c.t.log.Warn("baton: a candidate's listener has not returned in time; the release will follow its return", "election", e.name)
	}
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}
