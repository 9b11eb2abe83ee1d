package baton

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

// stackTraceMax only keeps the request small. The server stores less.
const stackTraceMax = 16_000

// conclude acknowledges, fails, postpones or returns a job, given the handler's result and the signal that the handler got.
func (a *attempt) conclude(result, signal error) (Outcome, error) {
	override, overdue := overrideOf(result), a.overdueError()
	switch {
	case signal != nil && a.enclosing.loss() != nil:
		// The server fences an acknowledgement against the claim, but not against the holds that enclose the worker.
		a.reportRefusal(a.send("return", object{}))
	case overdue != nil:
		a.log(slog.LevelWarn, "baton: a job has exceeded its time limit", "limit", a.timeLimit)
		a.w.callOnError(a.id.Queue, a.wrap(overdue))
		a.reportRefusal(a.send("fail", a.failure(overdue)))
		return OutcomeLost, overdue
	case result == nil:
		err := a.acknowledge(signal)
		return outcomeOf(err), err
	case isLoss(signal):
		a.reportRefusal(signal)
		// The server may still know the claim, and would count an attempt when the session ends.
		a.reportUnlessLost(a.send("return", object{}))
	case override != nil && override.postponed:
		return a.postpone(override.delay)
	case signal != nil:
		a.reportRefusal(a.send("return", object{}))
		return OutcomeCancelled, signal
	default:
		a.report(result)
		err := a.send("fail", a.failure(result))
		// The server can refuse a delay. The job must not stay claimed.
		if a.reportRefusal(err); isRefusal(err) && !errors.Is(err, ErrLost) {
			a.failRefused(err)
		}
		return OutcomeError, result
	}
	return outcomeOf(signal), signal
}

// isLoss reports whether a handler's signal is more than a [dismissal].
func isLoss(signal error) bool { return signal != nil && detailsOf(signal).Code != LossClaimEnded }

// acknowledge acknowledges a job, and fails it if the server refuses its effects.
func (a *attempt) acknowledge(signal error) error {
	// The server can refuse effects, which would fail the other acknowledgements of the same call.
	if signal == nil && !a.hasEffects() {
		if err := a.w.outbox.acknowledge(a); err != errSendSeparately {
			a.reportRefusal(err)
			return err
		}
	}
	body, writes := a.acknowledgement()
	refusal := a.send("acknowledge", body)
	err, gone := refusal, errors.Is(refusal, ErrLost)
	if isLoss(signal) && (gone || errors.Is(refusal, ErrClosed)) {
		// The signal has the cause.
		err = signal
	}
	a.reportRefusal(err)
	// The server can refuse guarded results or an invalid follow-up. The job must not stay claimed.
	if isRefusal(refusal) && (writes || !gone) {
		a.failRefused(refusal)
	}
	return err
}

func (a *attempt) postpone(delay time.Duration) (Outcome, error) {
	err := a.send("return", object{"delay_ms": millis(delay)})
	a.reportRefusal(err)
	switch {
	case err == nil:
		return OutcomePostponed, nil
	case isRefusal(err) && !errors.Is(err, ErrLost):
		a.failRefused(err)
	}
	return outcomeOf(err), err
}

// failRefused fails a job whose outcome the server has refused.
func (a *attempt) failRefused(refusal error) { a.reportUnlessLost(a.send("fail", a.failure(refusal))) }

// failure returns the fields of a FailJob request.
func (a *attempt) failure(cause error) object {
	body := object{"reason": displayText(cause)}
	if a.w.attempts != 0 {
		// A worker's limit of 1 would dead-letter the job in spite of its own limit.
		body["attempts"] = a.maxAttempts
	}
	if reason, trace := splitStackTrace(cause); trace != "" {
		if len(trace) > stackTraceMax {
			trace = trace[:stackTraceMax/2] + "\n...\n" + trace[len(trace)-stackTraceMax/2:]
		}
		body["reason"], body["stack_trace"] = reason, strings.ToValidUTF8(trace, "?")
	}
	switch override := overrideOf(cause); {
	case override == nil:
	case override.permanent:
		body["attempts"] = 1
	default:
		body["retry_ms"] = millis(override.delay)
	}
	return body
}

// splitStackTrace returns the text of an error, and the stack trace of a panic or of an error that prints one with %+v.
func splitStackTrace(err error) (reason, trace string) {
	if p, panicked := err.(*panicError); panicked {
		return displayText(p.message), p.stack
	}
	// Wrappers such as fmt.Errorf and Permanent do not pass the verb on.
	var detailed fmt.Formatter
	if errors.As(err, &detailed) {
		if text := fmt.Sprintf("%+v", detailed); text != fmt.Sprint(detailed) {
			trace = text
		}
	}
	return displayText(err), trace
}

// displayText formats a value as valid UTF-8, and truncates it to the length that the server stores.
func displayText(value any) string { return strings.ToValidUTF8(fmt.Sprintf("%.1000v", value), "?") }

// send delivers an outcome through /v1/queue/VERB.
func (a *attempt) send(verb string, body object) error {
	return a.w.deliver(context.Background(), a.id.outcomeRequest(verb, body))
}

// deliver retries a call until the server decides it, or until shortly after the grace period of a stopping worker. The end
// of the session does not end the retries: the server may still know the claim, and fences the call.
func (w *worker) deliver(ctx context.Context, req request) error {
	ctx, cancel := w.deliveryContext(ctx)
	defer cancel()
	req.persistent, req.cleanup = true, w.c.states.current() != StateConnected
	for retries := 0; ; retries++ {
		_, err := w.c.t.call(ctx, req, nil)
		switch {
		case err == nil, reasonOf(err) == reasonAlreadyApplied:
			return nil
		case isRefusal(err), errors.Is(err, ErrClosed):
			return err
		case !sleep(ctx, backoff(retries)):
			return unconfirmedError(req, err)
		}
	}
}

func unconfirmedError(req request, err error) error {
	return newError(ErrOutcomeUnknown, "the worker stopped before %s was confirmed: %v", req.path, err)
}

// deliveryContext returns a child of ctx that ends shortly after the grace period.
func (w *worker) deliveryContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(w.graceOver, func() {
		sleep(ctx, cleanupTimeout)
		cancel()
	})
	return ctx, func() {
		stop()
		cancel()
	}
}

// isRefusal reports whether a call has failed with a definite response, which a retry would not change.
func isRefusal(err error) bool {
	return reasonOf(err) != "" && !isOutage(err) || errors.Is(err, ErrInvalid)
}

func (a *attempt) wrap(err error) error { return fmt.Errorf("job %s: %w", a.id.ID, err) }

func (a *attempt) report(err error) { a.w.report(a.id.Queue, a.wrap(err)) }

// reportRefusal reports the error of a call, if any. A claim that has ended is normal, for example after a cancellation.
func (a *attempt) reportRefusal(err error) {
	if !errors.Is(err, ErrLost) {
		a.reportUnlessLost(err)
		return
	}
	a.log(slog.LevelInfo, "baton: a job is no longer claimed", "reason", err)
	a.w.callOnError(a.id.Queue, a.wrap(err))
}

func (a *attempt) reportUnlessLost(err error) {
	if err != nil && !errors.Is(err, ErrLost) {
		a.report(err)
	}
}
