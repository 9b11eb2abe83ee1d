package baton

import (
	"context"
	"errors"
	"time"
)

// rerunBackoff selects a pause of 200 to 400 ms, because a leader's work may fail again at once,
// for example on a call to another cluster.
const rerunBackoff = 4

// campaign is the loop of [Election.Lead] and of a [Candidate]. See "Campaigns" in
// docs/internals/session-protocol.md.
type campaign struct {
	election *Election
	value    string
	options  []AcquireOption
	work     func(context.Context, *Hold) error

	// retries is nil in the foreground, where an error other than an outage ends the campaign.
	retries *retries
	// onVerdict is set in the background. It receives each refusal, and nil for each acceptance.
	onVerdict func(refusal error)
	// released is closed once the current term has been released.
	released chan struct{}
}

func (p *campaign) run(ctx context.Context) error {
	c := p.election.c
	ctx, end, err := c.beginLoop(ctx, &activity{})
	if err != nil {
		return err
	}
	defer end()
	enclosing := enclosureOf(ctx)
	for outages := 0; ; outages++ {
		h, err := p.win(ctx)
		if err == nil {
			outages, err = 0, p.lead(h)
		}
		again, delay := true, time.Duration(0)
		switch {
		case h == nil && isTransient(err), h != nil && h.releaseErr != nil:
			delay = backoff(outages)
		case stemsFromOutage(err):
			delay = backoff(rerunBackoff)
		case p.retries != nil:
			delay = p.retries.delay()
		case h != nil && h.wasGivenUp() && (errors.Is(err, context.Canceled) || errors.Is(err, ErrLost)):
			// The work has stopped at the signal of a release.
		default:
			again = false
		}
		if ctx.Err() != nil && (h == nil || again || errors.Is(err, ctx.Err())) {
			return enclosing.explain(contextError(ctx))
		}
		if !again || enclosing.loss() != nil {
			return enclosing.explain(err)
		}
		if err != nil {
			c.t.log.Warn("baton: campaigning again", "election", p.election.name, "error", err)
		}
		sleep(ctx, delay)
	}
}

// win waits for one term.
func (p *campaign) win(ctx context.Context) (*Hold, error) {
	a := p.election.acquisition(p.value, p.options)
	if p.retries == nil {
		return a.begin(ctx, ctx, false)
	}
	// The candidate has taken the listener.
	a.onTerm = nil
	a.onAccepted = func() {
		p.retries.clear()
		p.onVerdict(nil)
	}
	h, err := a.begin(ctx, ctx, false)
	if err != nil && ctx.Err() == nil && !isTransient(err) {
		p.retries.fail(err)
		p.onVerdict(err)
	}
	return h, err
}

// lead runs the work, again each time the term outlasts an outage or a handover, and then
// releases the term.
func (p *campaign) lead(first *Hold) error {
	p.released = make(chan struct{})
	defer close(p.released)
	return first.run(func(_ context.Context, h *Hold) error {
		for {
			mayContinue, result := p.runOnce(h)
			if !mayContinue {
				return result
			}
			if result != nil {
				h.s.t.log.Warn("baton: confirming the term", "election", h.name, "error", result)
			}
			if h = h.nextRun(); h == nil {
				return result
			}
		}
	})
}

func (p *campaign) runOnce(h *Hold) (mayContinue bool, result error) {
	// This result remains after a panic or runtime.Goexit.
	result = errNoReturn
	defer func() { mayContinue = p.conclude(h, result) }()
	return false, p.work(h.Context(), h)
}

// conclude ends the handle of a run, and gives the work that the run has started time to stop. It
// reports whether the term may outlast an outage or a refused handover.
func (p *campaign) conclude(h *Hold, result error) (mayContinue bool) {
	hasTriedHandover := h.awaitHandover()
	h.lock()
	phase, code := h.phaseLocked(), detailsOf(h.errLocked()).Code
	isStopped, lostAt := h.givenUp || h.scope.Err() != nil, h.signals.Load().forfeitedAt
	h.endRunLocked()
	h.s.unlock()

	hasFailed := result != nil && phase == holdHeld && !isStopped
	isInDoubt := hasFailed && h.s.grace > 0 && stemsFromOutage(result)
	wasRefused := hasTriedHandover && result == nil && phase == holdHeld && !isStopped
	if hasFailed && p.retries != nil {
		p.retries.fail(result)
	}
	var due instant
	switch {
	case isInDoubt:
		due = now().add(max(h.s.stopMargin, backoff(rerunBackoff)))
	case wasRefused:
		due = now().add(backoff(rerunBackoff))
	case hasFailed:
		due = now().add(h.s.stopMargin)
	case code == LossRenewalFailed, code == LossSuspended, code == LossTimeLimit:
		// The server may still count the term as held.
		due = lostAt.add(h.s.stopMargin)
	}
	sleepUntil(h.s.t.ctx, due)
	return isInDoubt || wasRefused || phase == holdSuspended && !isStopped
}

func stemsFromOutage(result error) bool { return isOutage(result) || errors.Is(result, errNotRenewed) }
