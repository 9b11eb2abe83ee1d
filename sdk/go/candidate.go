package baton

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// Candidate campaigns in the background, and again after each loss, resignation or handover.
type Candidate struct {
	election *Election
	cancel   context.CancelCauseFunc
	changes  *listener[termChange]
	// notifying is the ID of the goroutine that runs, or last ran, onChange.
	notifying atomic.Value
	// ended is closed once err is set.
	ended chan struct{}
	err   error

	mu   sync.Mutex
	term *Hold
	// latest is the hold of the current or last term, which may be suspended.
	latest *Hold
	// elected is closed and replaced when a term begins.
	elected chan struct{}
	// released is closed once the latest term has been released.
	released chan struct{}
}

type termChange struct {
	isLeader bool
	// handled is closed when onChange has returned.
	handled chan struct{}
}

// Candidate starts a background candidate, which ends like [Election.Lead] or with [Candidate.Close]. Unless onChange is nil,
// it receives the start (true) and the end (false) of each term, in order and in its own goroutine.
// A suspension ends a term, and the next one can have the same token.
//
// The candidate releases a term only after onChange(false) has returned, so stop the leader's work in that call. [Client.Close]
// waits for it up to [Options.CloseTimeout], and then leaves the term to expire. [Hold.Release], [Hold.HandOver] and
// [MaxHold] do not wait for it. onChange may resign, or close the candidate or the client; such a call returns without waiting.
func (e *Election) Candidate(ctx context.Context, value string, onChange func(isLeader bool), options ...AcquireOption) *Candidate {
	if onChange == nil {
		onChange = func(bool) {}
	}
	log := e.c.t.log
	c := &Candidate{election: e, ended: make(chan struct{}), elected: make(chan struct{})}
	c.changes = &listener[termChange]{log: log, receive: func(change termChange) {
		defer close(change.handled)
		// As an activity, onChange can call Client.Close without waiting for itself.
		call := &activity{goroutine: goroutineID()}
		c.notifying.Store(call.goroutine)
		if e.c.activities.begin(call) {
			defer e.c.activities.end(call)
		}
		onChange(change.isLeader)
	}}
	ctx, c.cancel = context.WithCancelCause(ctx)
	go func() {
		defer close(c.ended)
		stopping, stop := alsoUntil(ctx, e.c.stopping)
		defer stop()
		for c.err == nil {
			c.err = e.Lead(ctx, value, func(_ context.Context, h *Hold) error { return c.serve(stopping, h) }, options...)
		}
		if ctx.Err() == nil && e.c.stopping.Err() == nil {
			log.Warn("baton: a candidate has stopped", "election", e.name, "error", c.err)
		}
		c.cancel(nil)
	}()
	return c
}

// serve returns when the hold has ended.
func (c *Candidate) serve(stopping context.Context, h *Hold) error {
	released := make(chan struct{})
	defer close(released)
	for term := h.ctx(); ; {
		c.setTerm(h, released)
		<-term.Done()
		handled := c.setTerm(nil, released)
		// The server still counts the hold, and the application's work needs the margin to stop.
		if code := detailsOf(h.Check()).Code; code == LossRenewalFailed || code == LossSuspended || code == LossTimeLimit {
			sleep(stopping, h.s.stopMargin)
		}
		<-handled
		if detailsOf(context.Cause(term)).Code != LossSuspended {
			break
		}
		var err error
		if term, err = h.Resume(); err != nil {
			break
		}
	}
	outcome, err := OutcomeOK, contextError(stopping)
	if err != nil {
		outcome = OutcomeCancelled
	}
	// Lead gets the same result from its own release.
	_ = h.releaseAs(h.ctx(), outcome, err)
	return err
}

func (c *Candidate) setTerm(h *Hold, released chan struct{}) (handled <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change := termChange{h != nil, make(chan struct{})}
	c.changes.send(change)
	if c.term, c.released = h, released; h != nil {
		c.latest = h
		close(c.elected)
		c.elected = make(chan struct{})
	}
	return change.handled
}

func (c *Candidate) insideOnChange() bool { return c.notifying.Load() == goroutineID() }

// isCurrent also reads the context, because a term that is ending stays held while onChange runs.
func isCurrent(term *Hold) bool { return term.Check() == nil && term.ctx().Err() == nil }

func (c *Candidate) state() (term *Hold, elected <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term, c.elected
}

// Leadership returns the current term, or nil while the candidate does not lead. Like [Hold.Check], it reads the clock.
func (c *Candidate) Leadership() *Hold {
	if h, _ := c.state(); h != nil && isCurrent(h) {
		return h
	}
	return nil
}

// IsLeader reports whether the candidate has a [Candidate.Leadership].
func (c *Candidate) IsLeader() bool { return c.Leadership() != nil }

// WaitForLeadership returns the current or next term. It fails with the error that has ended the
// campaign, or at the deadline of ctx: as after a [Timeout].
func (c *Candidate) WaitForLeadership(ctx context.Context) (*Hold, error) {
	for {
		h, elected := c.state()
		var recheck <-chan time.Time
		if h != nil {
			if isCurrent(h) {
				return h, nil
			}
			// A refused handover restores the term without an election.
			recheck = time.After(backoff(0))
		}
		select {
		case <-elected:
		case <-recheck:
		case <-c.ended:
			return nil, c.err
		case <-ctx.Done():
			return nil, c.timedOut(contextError(ctx))
		}
	}
}

// timedOut returns the error of a wait whose context has ended. Only the cluster can tell a
// deadline behind another leader from one in an outage.
func (c *Candidate) timedOut(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		ctx, cancel := context.WithTimeout(context.Background(), allowance)
		defer cancel()
		if _, failure := c.election.Status(ctx); failure != nil {
			return c.election.c.t.outageError(err)
		}
	}
	return waitError(err, "election %q was not won in time", c.election.name)
}

// Resign ends the current or suspended term, if any, and waits for its release until ctx ends. The
// candidate then campaigns again.
func (c *Candidate) Resign(ctx context.Context) {
	c.mu.Lock()
	h, released := c.latest, c.released
	c.mu.Unlock()
	if h != nil {
		h.resign()
	}
	if released != nil && !c.insideOnChange() {
		select {
		case <-released:
		case <-ctx.Done():
		}
	}
}

// resign tells the leader's work to stop, and keeps a suspended term from resuming.
func (h *Hold) resign() {
	h.lock()
	defer h.s.unlock()
	if h.cancel(nil); h.suspension != nil {
		h.loseLocked(h.suspension.loss)
	}
}

// Close resigns and stops campaigning. It waits for onChange(false) and the release, and is idempotent.
func (c *Candidate) Close() {
	c.cancel(newError(ErrClosed, "the candidate is closed"))
	if !c.insideOnChange() {
		<-c.ended
	}
}
