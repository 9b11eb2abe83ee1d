package baton

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Hold is an acquired lock, leadership or set of permits. It lasts until it is released or lost.
//
// Each run of a callback has its own Hold, which also ends with that run: its context is cancelled,
// and [Hold.Check] fails.
type Hold struct {
	*holdState
	// last is set once the run has ended while the hold continues, and has the run's signals.
	last atomic.Pointer[signals]
	// superseded is set once a later run has begun. The session's mutex guards it.
	superseded bool
	// listened is closed once a candidate's listener has handled the end of the run. It is nil for
	// any other hold.
	listened chan struct{}
	// handover is set once a candidate's handover has ended the run, and is closed when that call
	// ends. The session's mutex guards it.
	handover chan struct{}
}

// holdState is the part of a hold that the handles of all its runs share.
type holdState struct {
	ownership
	c          *Client
	id         uint64
	kind, name string
	// names has the wait queues that the hold is in. A registration is in none.
	names []string

	// changed wakes the goroutine that waits for the grant, or that maintains the registration.
	changed          chan struct{}
	releaseRequested chan struct{}
	releaseOnce      sync.Once
	releaseErr       error
	// releasesInBackground is set by [BackgroundRelease].
	releasesInBackground bool
	// activity is nil for the SDK's own holds.
	activity *activity
	// stopLimit is nil without a maximum hold time.
	stopLimit   func()
	observation atomic.Pointer[observation]

	// The session's mutex guards these fields. The token and the key do not change after the grant.
	held, exceedsLimit, draining bool
	token                        int64
	key                          []byte
	releaseReason                *string
	withheld                     *Error // a loss that was reported during a surrender
	// grantedBy is the Acquire call, once it has given the application the hold. A registration
	// has none, because it excludes nothing and needs no suspension.
	grantedBy *request
	// value is the text that other clients see.
	value string
	// givenUp is set once the application has asked for the hold to end.
	givenUp bool
	// released is nil until the release is pending, and is closed once the cluster has confirmed it.
	released chan struct{}
	// linger is set until a background release is due.
	linger *time.Timer
	// lostBefore is the loss that the confirmation has reported.
	lostBefore *wireLoss
	// awaited is set while a caller waits for the confirmation.
	awaited bool
}

// Kind returns "lock", "election" or "semaphore".
func (h *Hold) Kind() string { return h.kind }

// Name returns the name of the lock, election or semaphore.
func (h *Hold) Name() string { return h.name }

// Token returns the fencing token, which is greater than that of every earlier exclusive holder. Send it with each write
// to another system, and have that system reject tokens lower than the highest that it has seen.
func (h *Hold) Token() int64 { return h.token }

// Context returns a context that is cancelled when the hold is lost or released, or its run ends.
// After a loss, and when [Client.Close] finds the hold unreleased, [context.Cause] returns an error
// that matches [ErrLost]. A suspension cancels it too; see [Hold.Resume].
//
// The context carries the hold. An acquisition that uses it is nested in this hold, so a cycle fails with [ErrDeadlock]
// instead of hanging. If this hold is lost, nested acquisitions, holds, candidates and workers end with [ErrLost].
func (h *Hold) Context() context.Context {
	// In this order, a later run's signals are never read without last.
	current := h.signals.Load()
	return cmp.Or(h.last.Load(), current).ctx
}

// Check returns an error that matches [ErrLost] if the hold is lost or released, or its run has
// ended. It reads the clock, so it also fails right after a pause of the process, before the
// context has been cancelled. It does no IO.
func (h *Hold) Check() error { return cmp.Or(h.check(), h.runError()) }

// TimeLeft returns the time until the loss signal unless a renewal succeeds, or 0 once the hold is lost or released. [MaxHold]
// caps it, as do the deadlines of enclosing holds, jobs and shards.
func (h *Hold) TimeLeft() time.Duration {
	if left := h.timeLeft(); h.runError() == nil {
		return left
	}
	return 0
}

// Resume waits for the verdict on a hold that [Options.SessionGrace] has suspended. If the cluster
// confirms the hold, it is valid again with the same token, and Resume returns its new
// [Hold.Context]. The earlier context stays cancelled, and work that was nested in it stays lost.
//
// Otherwise Resume returns an error that matches [ErrLost]: the hold or its run has ended, the
// grace period has passed, the client is closing, or the context of [Client.WithLock] has ended.
// For a hold that is not suspended, Resume returns at once, with the hold's context and the reason
// why it has ended, if it has.
func (h *Hold) Resume() (context.Context, error) {
	if h.runError() != nil {
		return h.Context(), h.Check()
	}
	h.lockResumed()
	defer h.s.unlock()
	return h.Context(), cmp.Or(h.errLocked(), h.runError(), contextError(h.ctx()))
}

// ReleaseRequested returns a channel that is closed when another client asks for the release. The request is advisory.
func (h *Hold) ReleaseRequested() <-chan struct{} { return h.releaseRequested }

// ReleaseReason returns the reason of the latest request to release, or "".
func (h *Hold) ReleaseReason() string {
	h.s.lock()
	defer h.s.unlock()
	if h.releaseReason == nil {
		return ""
	}
	return *h.releaseReason
}

// Release ends the hold. Call it after the work has stopped, even if the hold is lost. It returns an error that matches
// [ErrLost] if the hold was lost at any time, and otherwise nil. Further calls return the same result.
//
// Release also works with a context that has ended, so it is safe to defer. It waits for the cluster until a future
// deadline of ctx or [Options.Timeout], or for 1 s if ctx has ended, and then leaves the release to a
// background retry. With [BackgroundRelease], it does not wait.
//
// For a candidate's term, Release first waits up to one stop margin for the listener. It has no
// effect once a leader's work has run again with another Hold.
func (h *Hold) Release(ctx context.Context) error {
	if !h.giveUp() {
		return nil
	}
	if h.listened != nil {
		if h.resign(); h.isHandingOver() {
			// Work that releases at its signal must not preempt the handover. The candidate
			// releases the term after a refusal.
			return nil
		}
		h.awaitListener(h.s.t.ctx)
	}
	return h.releaseAs(ctx, OutcomeOK, nil)
}

// awaitListener waits up to one stop margin for a candidate's listener.
func (h *Hold) awaitListener(ctx context.Context) {
	margin, cancel := context.WithTimeout(ctx, h.s.stopMargin)
	defer cancel()
	await(margin, h.listened)
}

// releaseAs releases the hold, and gives the hooks the outcome of its work unless it was lost.
func (h *Hold) releaseAs(ctx context.Context, outcome Outcome, result error) error {
	h.releaseOnce.Do(func() {
		timeout := h.s.t.timeout
		if h.releasesInBackground {
			timeout = 0
		} else if ctx.Err() != nil {
			timeout = allowance
		} else if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 0 {
			timeout = time.Until(deadline)
		}
		if h.releaseErr = h.release(timeout); h.releaseErr != nil {
			outcome, result = outcomeOf(h.releaseErr), h.releaseErr
		}
		h.observation.Load().end(outcome, result)
	})
	return h.releaseErr
}

// Proclaim changes the value that other clients see for this hold, such as the address of an election's leader.
func (h *Hold) Proclaim(ctx context.Context, value string) error {
	if err := h.Check(); err != nil {
		return err
	}
	if err := h.s.t.write(ctx, "/v1/proclaim", object{h.kind: h.name, "fencing_token": h.token, "value": value}, nil); err != nil {
		return err
	}
	h.s.lock()
	defer h.s.unlock()
	h.value = value
	return nil
}

// Put is [Hold.Write] with one [PutOp].
func (h *Hold) Put(ctx context.Context, key string, value []byte) error {
	return h.Write(ctx, PutOp(key, value))
}

// Delete is [Hold.Write] with one [DeleteOp].
func (h *Hold) Delete(ctx context.Context, key string) error { return h.Write(ctx, DeleteOp(key)) }

// Write applies the operations in one transaction, provided that the hold and the client's enclosing holds still exist
// when the transaction commits. Otherwise it writes nothing and fails with [ErrLost].
//
// A put under the name of the held lock or election, such as "orders/42/status" under "orders/42", fails with [ErrInvalid].
func (h *Hold) Write(ctx context.Context, ops ...Op) error {
	if err := h.checkOutsideWaitQueue(ops); err != nil {
		return err
	}
	for {
		if err := h.Check(); err != nil {
			return err
		}
		fences := h.fences()
		req := txnRequest(fences, ops)
		req.fencingToken = h.token
		var response txnResponse
		if _, err := h.s.t.call(ctx, req, &response); err != nil || response.Succeeded {
			return err
		}
		// An enclosing hold may have been released normally in the meantime, which calls for a retry without it.
		if len(h.fences()) == len(fences) {
			h.lose(lostError(LossReleased, "the fenced write was refused, because the hold or an enclosing one no longer exists"))
			return h.Check()
		}
	}
}

// fences returns comparisons that succeed while the hold and the client's enclosing holds and shards exist.
func (h *Hold) fences() []object {
	var fences []object
	for _, o := range append(h.enclosing.withoutReleased(), &h.ownership) {
		if o.hold != nil && o.s.t == h.s.t {
			fences = append(fences, object{"key": o.hold.key, "target": "CREATE", "create_revision": o.hold.token})
		}
	}
	return fences
}

// checkOutsideWaitQueue rejects a key under the lock's name, which would count as a holder that never releases.
func (h *Hold) checkOutsideWaitQueue(ops []Op) error {
	if h.kind != "lock" && h.kind != "election" {
		return nil
	}
	for _, name := range h.names {
		for _, op := range ops {
			if strings.HasPrefix(op.putKey, name+"/") {
				return newError(ErrInvalid, "invalid key %q: it would block the wait queue of %s %q; use another prefix", op.putKey, h.kind, name)
			}
		}
	}
	return nil
}
