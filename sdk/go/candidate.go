package baton

import (
	"context"
	"sync"
	"time"
)

// Candidate campaigns in the background, and again after each loss, resignation or handover.
type Candidate struct {
	election string
	cancel   context.CancelCauseFunc
	changes  *listener[bool]
	// ended is closed once err is set.
	ended chan struct{}
	err   error

	mu   sync.Mutex
	term *Hold
	// elected is closed and replaced when a term begins.
	elected chan struct{}
}

// Candidate starts a background candidate, which ends like [Election.Lead] or with [Candidate.Close]. Unless onChange is nil,
// it receives the start (true) and the end (false) of each term, in order and in its own goroutine.
//
// The candidate does not wait for the application's work before it resigns. Use [Election.Lead] for that.
func (e *Election) Candidate(ctx context.Context, value string, onChange func(isLeader bool), options ...AcquireOption) *Candidate {
	if onChange == nil {
		onChange = func(bool) {}
	}
	log := e.c.t.log
	c := &Candidate{election: e.name, ended: make(chan struct{}), elected: make(chan struct{})}
	c.changes = &listener[bool]{log: log, receive: onChange}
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
	c.setTerm(h)
	<-h.ctx.Done()
	c.setTerm(nil)
	// The server still counts the hold, and the application's work needs the margin to stop.
	if code := detailsOf(h.Check()).Code; code == LossRenewalFailed || code == LossTimeLimit {
		sleep(stopping, h.s.stopMargin)
	}
	return contextError(stopping)
}

func (c *Candidate) setTerm(h *Hold) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changes.send(h != nil)
	if c.term = h; h != nil {
		close(c.elected)
		c.elected = make(chan struct{})
	}
}

func (c *Candidate) state() (term *Hold, elected <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term, c.elected
}

// Leadership returns the current term, or nil while the candidate does not lead. Like [Hold.Check], it reads the clock.
func (c *Candidate) Leadership() *Hold {
	if h, _ := c.state(); h != nil && h.Check() == nil {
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
			if h.Check() == nil {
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

// Resign ends the current term, if any, like [Hold.Release]. The candidate then campaigns again.
func (c *Candidate) Resign(ctx context.Context) {
	if h, _ := c.state(); h != nil {
		_ = h.Release(ctx)
	}
}

// Close resigns and stops campaigning. It is idempotent.
func (c *Candidate) Close() {
	c.cancel(newError(ErrClosed, "the candidate is closed"))
	<-c.ended
}
