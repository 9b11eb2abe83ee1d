package baton

import (
	"context"
	"errors"
)

var errNoReturn = errors.New("the callback panicked or exited its goroutine")

// run calls work and then releases the hold, also after a panic. The release ends the handle.
func (h *Hold) run(work func(context.Context, *Hold) error) (err error) {
	defer h.c.activities.end(h.activity)
	// This result remains after a panic or runtime.Goexit.
	err = errNoReturn
	defer func() {
		outcome, ctx := OutcomeOK, h.scope
		if ctx.Err() == context.Canceled && (err == nil || errors.Is(err, context.Canceled) || errors.Is(err, ErrClosed)) {
			outcome = OutcomeCancelled
		} else if err != nil {
			outcome = OutcomeError
		}
		if lost := h.forfeited(); lost.Err() != nil {
			// The release of a lost hold waits only briefly.
			ctx = lost
		}
		err = withLoss(err, h.releaseAs(ctx, outcome, err))
	}()
	return work(h.ctx(), h)
}

// endRun invalidates the handle and fires its signal. The hold itself continues, so this is not a
// loss. It is idempotent.
func (h *Hold) endRun() {
	h.s.lock()
	defer h.s.unlock()
	h.endRunLocked()
}

func (h *Hold) endRunLocked() {
	if h.last.CompareAndSwap(nil, h.signals.Load()) {
		h.cancel(nil)
	}
}

// runError returns an error once the handle's run has ended.
func (h *Hold) runError() error {
	if h.last.Load() == nil {
		return nil
	}
	return lostError(LossReleased, "the run under this hold has ended").about(h.kind, h.name)
}

// nextRun confirms the hold of a run that has ended, and returns the handle of another run. It
// returns nil if the hold has ended or was given up.
func (h *Hold) nextRun() *Hold {
	// A suspension ends this confirmation, and lockResumed makes its own.
	ctx, cancel := alsoUntil(h.scope, h.forfeited())
	defer cancel()
	if ctx.Err() == nil {
		h.confirm(ctx, nil)
	}
	h.lockResumed()
	defer h.s.unlock()
	if h.errLocked() != nil || h.givenUp || h.scope.Err() != nil {
		return nil
	}
	// Nested work and the hooks keep watching the same signal of a loss.
	fresh := *h.signals.Load()
	fresh.cancel(nil)
	fresh.ctx, fresh.cancel = context.WithCancelCause(h.scope)
	h.signals.Store(&fresh)
	h.superseded = true
	return &Hold{holdState: h.holdState}
}

// giveUp prevents further runs under the hold. It reports false if a later run has already begun.
func (h *Hold) giveUp() bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.givenUp = h.givenUp || !h.superseded
	return !h.superseded
}

// wasGivenUp reports whether the application has released the hold or handed it over.
func (h *Hold) wasGivenUp() bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return h.givenUp || h.surrendered
}

// resign tells the work of any run to stop, and keeps a suspended term from resuming.
func (h *Hold) resign() {
	h.lock()
	defer h.s.unlock()
	h.givenUp = true
	h.endRunLocked()
	if h.cancel(nil); h.suspension != nil {
		h.loseLocked(h.suspension.loss)
	}
}
