package baton

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
)

// Hook observes a client, for metrics and tracing; see [Options.Hooks]. Each function is optional, must be safe for concurrent
// use, and should not block. A panic is logged and has no other effect.
type Hook struct {
	// OnState receives each change of the session's state, like a listener of [Client.OnState].
	OnState func(State)
	// Start is called in the goroutine that acquires the resource or handles the job, with the values of the caller's
	// context. Unless end is nil, the client calls it exactly once, in any goroutine.
	Start func(ctx context.Context, operation Operation) (end func(Outcome, error))
}

// Operation describes an acquisition, hold or job that is starting.
type Operation struct {
	Kind OperationKind
	// Resource is "lock", "semaphore", "election" or "queue".
	Resource string
	// Name is the name of the resource, or the first name of a multi-lock.
	Name string
	// Token is the fencing token, or 0 for an acquisition.
	Token int64
	// JobID is empty except for a job.
	JobID string
}

// OperationKind is the kind of an [Operation].
type OperationKind string

// The kinds of operation.
const (
	OperationAcquire OperationKind = "acquire" // The request for a hold, including the wait and all retries.
	OperationHold    OperationKind = "hold"    // The time from a grant until the release or the loss, whichever comes first.
	OperationJob     OperationKind = "job"     // One attempt at a job, including the report of its result.
)

// Outcome says how an [Operation] ended.
type Outcome string

// The outcomes of an operation.
const (
	OutcomeOK        Outcome = "ok"        // The resource was acquired, the hold released, or the job acknowledged.
	OutcomeBusy      Outcome = "busy"      // The resource was not available in time.
	OutcomeLost      Outcome = "lost"      // The hold or job, or an enclosing one, was lost.
	OutcomeCancelled Outcome = "cancelled" // The context was cancelled, or the worker or client was stopped.
	OutcomeError     Outcome = "error"     // A call, a callback or a handler failed.
	OutcomePostponed Outcome = "postponed" // The handler returned [Postpone].
)

// outcomeOf classifies an error of the SDK.
func outcomeOf(err error) Outcome {
	switch {
	case err == nil:
		return OutcomeOK
	case errors.Is(err, ErrClosed):
		return OutcomeCancelled
	case errors.Is(err, ErrLost):
		return OutcomeLost
	case errors.Is(err, ErrBusy):
		return OutcomeBusy
	case errors.Is(err, context.Canceled):
		return OutcomeCancelled
	}
	return OutcomeError
}

// observation is an operation that hooks have started. It is nil if no hook wants the outcome.
type observation struct {
	log   *slog.Logger
	ends  []func(Outcome, error)
	ended atomic.Bool
}

func (c *Client) observe(ctx context.Context, operation Operation) *observation {
	var ends []func(Outcome, error)
	for _, hook := range c.hooks {
		if hook.Start == nil {
			continue
		}
		func() {
			defer logPanic(c.t.log, "a hook")
			if end := hook.Start(ctx, operation); end != nil {
				ends = append(ends, end)
			}
		}()
	}
	if ends == nil {
		return nil
	}
	return &observation{log: c.t.log, ends: ends}
}

// end reports the first outcome only.
func (o *observation) end(outcome Outcome, err error) {
	if o == nil || o.ended.Swap(true) {
		return
	}
	for _, end := range o.ends {
		func() {
			defer logPanic(o.log, "a hook")
			end(outcome, err)
		}()
	}
}

// observe reports a granted or resumed hold. A loss or a suspension ends the operation at once,
// because the hold may never be released.
func (h *Hold) observe(ctx context.Context) {
	observed := h.c.observe(ctx, Operation{Kind: OperationHold, Resource: h.kind, Name: h.name, Token: h.token})
	if observed == nil {
		return
	}
	h.observation.Store(observed)
	forfeited := h.forfeited()
	context.AfterFunc(forfeited, func() {
		loss := context.Cause(forfeited)
		observed.end(outcomeOf(loss), loss)
	})
}
