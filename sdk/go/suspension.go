package baton

import (
	"cmp"
	"context"
)

// suspension is the state of a hold from its session's suspension until it is resumed or ends.
type suspension struct {
	loss *Error
	// ctx ends with the hold, or with the context that the hold was acquired in.
	ctx context.Context
	end context.CancelFunc
}

// expireLocked suspends or ends a session whose deadline has passed.
func (s *session) expireLocked() {
	const message = "the session was not renewed before its deadline"
	if s.deadline.add(s.grace).remaining() <= 0 {
		s.endLocked(lostError(LossRenewalFailed, message))
		return
	}
	if s.period.Err() != nil {
		return
	}
	loss := lostError(LossSuspended, message+", and is suspended")
	s.endPeriod(loss)
	s.confirmed = make(chan struct{})
	s.reportLocked()
	for _, h := range s.holds {
		h.suspendLocked(loss)
	}
	for _, c := range s.claims {
		c.loseLocked(loss)
	}
	s.background.start(func() { s.endSuspension(loss) })
}

// endSuspension releases the holds that the application has neither resumed nor released within
// the grace period. A confirmed session would keep them forever.
func (s *session) endSuspension(loss *Error) {
	if !sleepUntil(s.ctx, now().add(max(s.grace, s.stopMargin))) {
		return
	}
	var calls []*cleanup
	s.lock()
	for _, h := range s.holds {
		if h.suspension != nil && h.suspension.loss == loss {
			h.loseLocked(lostError(LossRenewalFailed, "the hold was not resumed within the grace period"))
			calls = append(calls, h.releaseCall())
		}
	}
	s.unlock()
	for _, call := range calls {
		s.cleanUp(call)
	}
}

// currentPeriod returns a context that ends when the session is suspended or lost.
func (s *session) currentPeriod() context.Context {
	s.lock()
	defer s.unlock()
	return s.period
}

// awaitVerdict waits while the session is suspended, and returns its period. The period has ended
// if the session is lost or ctx has ended first.
func (s *session) awaitVerdict(ctx context.Context) context.Context {
	for {
		s.lock()
		period, confirmed := s.period, s.confirmed
		s.unlock()
		if period.Err() == nil {
			return period
		}
		select {
		case <-confirmed:
		case <-s.ctx.Done():
			return period
		case <-ctx.Done():
			return period
		}
	}
}

// suspendLocked fires the loss signal of a hold that the application has, without ending the hold.
func (h *Hold) suspendLocked(loss *Error) {
	if h.grantedBy == nil || h.ended != nil || h.suspension != nil {
		return
	}
	ctx, end := context.WithCancel(h.scope)
	h.suspension = &suspension{loss, ctx, end}
	h.forfeit(loss)
	h.cancel(loss)
}

func (h *Hold) isSuspended() bool {
	h.lock()
	defer h.s.unlock()
	return h.suspension != nil
}

// Resume waits for the verdict on a hold that [Options.SessionGrace] has suspended. If the cluster
// confirms the hold, it is valid again with the same token, and Resume returns its new
// [Hold.Context]. The earlier context stays cancelled, and work that was nested in it stays lost.
//
// Otherwise Resume returns an error that matches [ErrLost]: the hold has ended, the grace period
// has passed, the client is closing, or the context of [Client.WithLock] has ended. For a hold that
// is not suspended, Resume returns at once, with the hold's context and the reason why it has
// ended, if it has.
func (h *Hold) Resume() (context.Context, error) {
	for {
		h.lock()
		suspended, isOver, ctx := h.suspension, h.ended != nil, h.ctx()
		err := cmp.Or(h.errLocked(), contextError(ctx))
		h.s.unlock()
		if suspended == nil || isOver {
			return ctx, err
		}
		h.confirm(suspended)
	}
}

// confirm resumes or loses a suspended hold, unless the session is suspended again meanwhile.
func (h *Hold) confirm(suspended *suspension) {
	ctx, cancel := alsoUntil(suspended.ctx, h.c.stopping)
	defer cancel()
	period := h.s.awaitVerdict(ctx)
	round, stop := alsoUntil(ctx, period)
	defer stop()
	// The retry of an Acquire call commits through Raft, so it cannot miss a forced release.
	var status holdStatus
	err := h.s.deliver(round, *h.grantedBy, &status)

	h.lock()
	resumed := false
	switch {
	case h.ended != nil, h.suspension != suspended:
	case ctx.Err() != nil:
		h.loseLocked(suspended.loss)
	case period.Err() != nil:
	case err != nil:
		h.loseLocked(&Error{Kind: ErrLost, Code: LossRenewalFailed, Message: "cannot confirm the hold: " + err.Error(), cause: err})
	case status.State != "HELD" || status.Token != h.token:
		h.loseLocked(lostError(LossReleased, "the hold has ended during the suspension"))
	default:
		suspended.end()
		h.suspension, resumed = nil, true
		h.arm()
	}
	h.s.unlock()
	if resumed {
		h.observe(h.scope)
	}
}
