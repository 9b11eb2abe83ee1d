package baton

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// MaxHold limits how long a hold lasts, counted from the grant. The hold is then lost with [LossTimeLimit], and the client
// releases it one [Options.StopMargin] later, even if its work still runs. Default (0): no limit.
func MaxHold(d time.Duration) AcquireOption {
	return func(a *acquisition) {
		a.maxHold = d
		a.invalid = errors.Join(a.invalid, checkNotNegative("MaxHold", d))
	}
}

// limitTo starts the maximum hold time.
func (h *Hold) limitTo(limit time.Duration) {
	s := h.s
	loss := lostError(LossTimeLimit, fmt.Sprintf("%s %q exceeded its maximum hold time of %v", h.kind, h.name, limit))
	ctx, cancel := context.WithCancel(s.lease)
	s.lock()
	h.stopLimit = cancel
	h.limitLocked(limit, loss)
	s.unlock()
	s.background.start(func() {
		if !sleepUntil(ctx, h.expiry) {
			return
		}
		h.lose(loss)
		s.t.log.Warn("baton: a hold exceeded its maximum hold time, and is released after the stop margin", h.kind, h.name)
		// The ownership remains, so that nested work keeps failing until the application ends the hold.
		if sleepUntil(ctx, now().add(s.stopMargin)) {
			s.lock()
			defer s.unlock()
			h.beginReleaseLocked()
		}
	})
}
