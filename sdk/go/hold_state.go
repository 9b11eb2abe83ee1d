package baton

import (
	"cmp"
	"context"
)

// holdPhase is a state of the table "Hold" in docs/internals/session-protocol.md.
type holdPhase int

const (
	holdWaiting holdPhase = iota
	holdHeld
	holdSuspended
	holdLost
	holdReleasing // or released
)

func (h *Hold) phaseLocked() holdPhase {
	switch {
	case h.finished:
		return holdReleasing
	case h.ended != nil:
		return holdLost
	case h.suspension != nil:
		return holdSuspended
	case h.held:
		return holdHeld
	}
	return holdWaiting
}

// holdStatus is the message HoldStatus.
type holdStatus struct {
	ID               uint64 `json:",string"`
	State            string
	Token            int64 `json:"fencing_token,string"`
	Key              []byte
	Lost             wireLoss
	ReleaseRequested *struct{ Reason string } `json:"release_requested"`
	Draining         bool
	ExceedsLimit     bool `json:"exceeds_limit"`
	Warning          string
	ReleasesEnded    bool `json:"releases_ended"`
}

// suspension is the state of a hold from its session's suspension until it is resumed or ends.
type suspension struct {
	loss *Error
	// ctx ends with the hold, or with the context that the hold was acquired in.
	ctx context.Context
	end context.CancelFunc
}

// newHold registers a hold under the next ID, and returns the ID of the session's innermost
// enclosing hold. It returns nil if the session has ended.
func (s *session) newHold(ctx context.Context, enclosing enclosure, kind, name string, names ...string) (h *Hold, parent uint64) {
	h = &Hold{holdState: &holdState{kind: kind, name: name, changed: make(chan struct{}, 1), releaseRequested: make(chan struct{})}}
	s.lock()
	defer s.unlock()
	if s.ctx.Err() != nil {
		return nil, 0
	}
	for _, o := range enclosing {
		if o.s == s && o.ended == nil && o.hold != nil {
			// A shard has no ID.
			parent = cmp.Or(o.hold.id, parent)
		}
	}
	s.lastID++
	s.users++
	h.id, h.hold, h.names = s.lastID, h, names
	h.initLocked(ctx, s, enclosing)
	s.holds[h.id] = h
	return h, parent
}

// applyLocked merges a status from the server. Statuses can arrive out of order, so the state
// only moves forward.
func (h *Hold) applyLocked(status holdStatus) {
	defer notify(h.changed)
	h.s.seeLocked(status.Token)
	switch status.State {
	case "WAITING":
		h.exceedsLimit = h.exceedsLimit || status.ExceedsLimit
	case "HELD":
		if !h.held {
			h.held, h.token, h.key = true, status.Token, status.Key
		}
		h.draining = status.Draining
	case "LOST":
		loss := status.Lost.toError()
		if loss.Code == LossSessionExpired {
			h.s.endLocked(loss)
		}
		if h.surrendered {
			h.withheld = loss
		} else {
			h.loseLocked(loss)
		}
	}
	if status.ReleaseRequested != nil {
		if h.releaseReason == nil {
			close(h.releaseRequested)
		}
		h.releaseReason = &status.ReleaseRequested.Reason
	}
}

// suspendLocked fires the loss signal of a hold that the application has, without ending the hold.
func (h *Hold) suspendLocked(loss *Error) {
	if h.grantedBy == nil || h.phaseLocked() != holdHeld {
		return
	}
	ctx, end := context.WithCancel(h.scope)
	h.suspension = &suspension{loss, ctx, end}
	h.forfeitLocked(loss)
	h.cancel(loss)
}

// endSuspension releases the holds that the application has neither resumed nor released within
// the grace period. A confirmed session would keep them forever.
func (s *session) endSuspension(loss *Error) {
	if !sleepUntil(s.ctx, now().add(max(s.grace, s.stopMargin))) {
		return
	}
	s.lock()
	defer s.unlock()
	for _, h := range s.holds {
		if h.suspension != nil && h.suspension.loss == loss {
			h.loseLocked(lostError(LossRenewalFailed, "the hold was not resumed within the grace period"))
			h.beginReleaseLocked()
		}
	}
}

// confirm asks the cluster whether the hold still exists, and loses it or ends its suspension,
// which may be nil. It decides nothing if the session is suspended meanwhile.
func (h *Hold) confirm(ctx context.Context, suspended *suspension) {
	period := h.s.awaitVerdict(ctx)
	round, stop := alsoUntil(ctx, period)
	defer stop()
	// The retry of an Acquire call commits through Raft, so it cannot miss a forced release.
	var status holdStatus
	err := h.s.deliver(round, *h.grantedBy, &status)
	h.warn(status.Warning)

	h.lock()
	resumed := false
	switch {
	case h.ended != nil, h.suspension != suspended:
	case ctx.Err() != nil && suspended != nil:
		h.loseLocked(suspended.loss)
	case ctx.Err() != nil, period.Err() != nil:
	case err != nil:
		h.loseLocked(&Error{Kind: ErrLost, Code: LossRenewalFailed, Message: "cannot confirm the hold: " + err.Error(), cause: err})
	case status.State != "HELD" || status.Token != h.token:
		h.loseLocked(lostError(LossReleased, "the hold has ended during the outage"))
	case suspended != nil:
		suspended.end()
		h.suspension, resumed = nil, true
		h.arm()
	}
	h.s.unlock()
	if resumed {
		h.observe(h.scope)
	}
}

// lockResumed waits for the verdict on a suspended hold, and then is like lock.
func (h *Hold) lockResumed() {
	for h.lock(); h.phaseLocked() == holdSuspended; h.lock() {
		suspended := h.suspension
		h.s.unlock()
		ctx, cancel := alsoUntil(suspended.ctx, h.c.stopping)
		h.confirm(ctx, suspended)
		cancel()
	}
}

// forget removes the hold from its session.
func (h *Hold) forget() {
	h.cancel(nil)
	h.unwatch()
	if h.stopLimit != nil {
		h.stopLimit()
	}
	if h.bare {
		defer h.c.activities.end(h.activity)
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	delete(h.s.holds, h.id)
	h.s.leaveLocked()
}
