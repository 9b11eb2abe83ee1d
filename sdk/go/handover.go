package baton

import (
	"cmp"
	"context"
	"errors"
	"math"
)

// CandidatePriority ranks a candidate in an election, from 0 (elected first) to 65535. Candidates without a priority are
// elected before all others, and no candidate displaces a leader.
func CandidatePriority(priority int) AcquireOption {
	return func(a *acquisition) {
		a.fields["priority"] = priority
		if a.kind != "election" {
			a.invalid = errors.Join(a.invalid, newError(ErrInvalid, "CandidatePriority applies to elections, not to %s %q", a.kind, a.name))
		} else if priority < 0 || priority > math.MaxUint16 {
			a.invalid = errors.Join(a.invalid, newError(ErrInvalid, "CandidatePriority is %d, but must be between 0 and 65535", priority))
		}
	}
}

// HandOver transfers a leadership to a waiting candidate that has a [CandidatePriority]. The successor is a waiter from
// [Election.Status], or a Participant with only a Value. Success releases the hold, and after [ErrOutcomeUnknown] it is lost.
//
// The term of a [Candidate] first ends, and waits for the listener as in [Hold.Release]. After a refusal such as [ErrConflict],
// the candidate leads again with a new Hold. Any other leader must stop its work first, and still leads after a refusal.
func (h *Hold) HandOver(ctx context.Context, to Participant) error {
	if h.kind != "election" {
		return newError(ErrInvalid, "cannot hand over %s %q: only an election supports a handover", h.kind, h.name)
	}
	body := object{"election": h.name, "value": to.Value}
	if to.Session != 0 {
		body = object{"election": h.name, "session": to.Session}
	}
	return h.surrender(ctx, "/v1/hand-over", body)
}

// surrender sends a write that ends the hold on the server, and then releases the hold's ID. The hold stays valid only if the
// write certainly had no effect.
func (h *Hold) surrender(ctx context.Context, path string, body object) error {
	h.lock()
	err := cmp.Or(h.errLocked(), h.runError())
	h.surrendered = h.surrendered || err == nil
	if err == nil && h.listened != nil {
		h.handover = make(chan struct{})
		defer close(h.handover)
		h.endRunLocked()
	}
	h.s.unlock()
	if err != nil {
		return err
	}
	if h.listened != nil {
		h.awaitListener(ctx)
	}
	body["fencing_token"] = h.token
	if err = contextError(ctx); err == nil {
		err = h.s.t.write(ctx, path, body, nil)
	}
	if err == nil {
		_ = h.releaseAs(ctx, OutcomeOK, nil)
		return nil
	}

	h.s.lock()
	defer h.s.unlock()
	h.surrendered = false
	switch e := detailsOf(err); {
	case e.Kind == ErrLost:
		h.loseLocked(&e)
	case e.inDoubt:
		h.loseLocked(lostError(LossReleased, path+" may have ended the hold"))
	case h.withheld != nil:
		h.loseLocked(h.withheld)
	}
	return err
}

// isHandingOver reports whether a candidate's handover is in progress or has succeeded.
func (h *Hold) isHandingOver() bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return h.handover != nil && h.surrendered
}

// awaitHandover waits for the handover that has ended a candidate's run, and reports whether there is one.
func (h *Hold) awaitHandover() bool {
	h.s.mu.Lock()
	handover := h.handover
	h.s.mu.Unlock()
	if handover != nil {
		<-handover
	}
	return handover != nil
}
