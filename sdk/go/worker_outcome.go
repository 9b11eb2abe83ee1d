package baton

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
)

// conclude acknowledges, fails, postpones or returns a job, given the handler's result and the signal that the handler got.
func (w *worker) conclude(c *claim, result, signal error) (Outcome, error) {
	override := overrideOf(result)
	switch code := detailsOf(signal).Code; {
	case signal != nil && c.enclosing.loss() != nil && c.s.alive():
		// The server still counts the job as claimed.
		w.reportJob(c, c.s.settle(c.id, "return", object{}))
	case code == LossTimeLimit:
		w.fail(c, signal)
	case signal != nil && code != LossClaimEnded:
		w.reportJob(c, signal)
	case result == nil:
		err := w.acknowledge(c)
		return outcomeOf(err), err
	case override != nil && override.postponed:
		if err := w.postpone(c, override.delay); err != nil {
			return outcomeOf(err), err
		}
		return OutcomePostponed, nil
	case signal != nil:
		w.reportJob(c, c.s.settle(c.id, "return", object{}))
		return OutcomeCancelled, signal
	default:
		w.fail(c, result)
		return OutcomeError, result
	}
	return outcomeOf(signal), signal
}

func (w *worker) acknowledge(c *claim) error {
	body, writes := c.acknowledgement()
	err := c.s.settle(c.id, "acknowledge", body)
	w.reportJob(c, err)
	// A quota, a write guard or a full queue can refuse the results and follow-ups. The job must not stay claimed.
	if err != nil && (writes || !errors.Is(err, ErrLost)) {
		w.failRefused(c, err)
	}
	return err
}

func (w *worker) postpone(c *claim, delay time.Duration) error {
	var err error = noJobOptionsError("Postpone")
	if c.hasJobOptions {
		err = c.s.settle(c.id, "return", object{"delay_ms": millis(delay)})
	}
	w.reportJob(c, err)
	switch {
	case !c.hasJobOptions:
		w.failRefused(c, RetryIn(delay, err))
	case err != nil && !errors.Is(err, ErrLost):
		w.failRefused(c, err)
	}
	return err
}

// failRefused fails a job whose outcome the server has refused.
func (w *worker) failRefused(c *claim, refusal error) {
	if err := c.s.settle(c.id, "fail", w.failure(c, refusal)); !errors.Is(err, ErrLost) {
		w.reportJob(c, err)
	}
}

func (w *worker) fail(c *claim, cause error) {
	w.reportJob(c, cause)
	w.reportJob(c, c.s.settle(c.id, "fail", w.failure(c, cause)))
}

// failure returns the fields of a FailJob request.
func (w *worker) failure(c *claim, cause error) object {
	// A worker's limit of 1 would dead-letter the job in spite of its own limit.
	body := object{"reason": displayText(cause), "attempts": cmp.Or(c.ownAttempts, w.attemptLimit(c.source))}
	switch override := overrideOf(cause); {
	case override == nil:
	case override.permanent:
		body["attempts"] = 1
	default:
		body["retry_ms"] = millis(override.delay)
	}
	return body
}

// displayText formats a value as valid UTF-8, and truncates it to the length that the server stores.
func displayText(value any) string { return strings.ToValidUTF8(fmt.Sprintf("%.1000v", value), "?") }
