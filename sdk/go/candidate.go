package baton

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Candidate campaigns in the background, and again after each loss, resignation or handover.
type Candidate struct {
	election string
	cancel   context.CancelCauseFunc
	changes  *listener[termChange]
	// notifying is the ID of the goroutine that runs, or last ran, onChange.
	notifying atomic.Value
	// ended is closed once err is set.
	ended chan struct{}
	err   error

	mu   sync.Mutex
	term *Hold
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
//
// The candidate releases a term only after onChange(false) has returned, so stop the leader's work in that call. [Client.Close]
// waits for it up to [Options.CloseTimeout], and then leaves the term to expire. [Hold.Release], [Hold.HandOver] and
// [MaxHold] do not wait for it. onChange may resign, or close the candidate or the client; such a call returns without waiting.
func (e *Election) Candidate(ctx context.Context, value string, onChange func(isLeader bool), options ...AcquireOption) *Candidate {
	if onChange == nil {
		onChange = func(bool) {}
	}
	log := e.c.t.log
	c := &Candidate{election: e.name, ended: make(chan struct{}), elected: make(chan struct{})}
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

// serve returns when the term has ended.
func (c *Candidate) serve(stopping context.Context, h *Hold) error {
	released := make(chan struct{})
	defer close(released)
	c.setTerm(h, released)
	<-h.ctx.Done()
	handled := c.setTerm(nil, released)
	// The server still counts the hold, and the application's work needs the margin to stop.
	if code := detailsOf(h.Check()).Code; code == LossRenewalFailed || code == LossTimeLimit {
		sleep(stopping, h.s.stopMargin)
	}
	<-handled
	outcome, err := OutcomeOK, contextError(stopping)
	if err != nil {
		outcome = OutcomeCancelled
	}
	// Lead gets the same result from its own release.
	_ = h.releaseAs(h.ctx, outcome, err)
	return err
}

func (c *Candidate) setTerm(h *Hold, released chan struct{}) (handled <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change := termChange{h != nil, make(chan struct{})}
	c.changes.send(change)
	if c.term, c.released = h, released; h != nil {
		close(c.elected)
		c.elected = make(chan struct{})
	}
	return change.handled
}

func (c *Candidate) insideOnChange() bool { return c.notifying.Load() == goroutineID() }

// isCurrent also reads the context, because a term that is ending stays held while onChange runs.
func isCurrent(term *Hold) bool { return term.Check() == nil && term.ctx.Err() == nil }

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

// WaitForLeadership returns the current or next term. It fails with [ErrBusy] at the deadline of ctx, or with the error that
// has ended the campaign.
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
			return nil, waitError(contextError(ctx), "election %q was not won in time", c.election)
		}
	}
}

// Resign ends the current term, if any, and waits for its release until ctx ends. The candidate then campaigns again.
func (c *Candidate) Resign(ctx context.Context) {
	c.mu.Lock()
	h, released := c.term, c.released
	c.mu.Unlock()
	if h != nil {
		h.cancel(nil)
	}
	if released != nil && !c.insideOnChange() {
		select {
		case <-released:
		case <-ctx.Done():
		}
	}
}

// Close resigns and stops campaigning. It waits for onChange(false) and the release, and is idempotent.
func (c *Candidate) Close() {
	c.cancel(newError(ErrClosed, "the candidate is closed"))
	if !c.insideOnChange() {
		<-c.ended
	}
}
