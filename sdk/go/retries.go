package baton

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	retryDelayFirst, retryDelayMax = 400 * time.Millisecond, 5 * time.Second
	// stableAfter is the time without a failure after which the retry delay starts over.
	stableAfter = time.Minute
)

// isTransient reports whether the error of a call can be the result of an outage.
func isTransient(err error) bool { return isOutage(err) || errors.Is(err, ErrLost) }

// retries paces a candidate or registration after an error that is not an outage, and keeps that
// error for [Client.Health]. One goroutine uses it.
type retries struct {
	c    *Client
	name string

	limit    time.Duration
	failedAt instant
}

func (r *retries) fail(err error) {
	r.c.failures.Store(r, fmt.Errorf("%s has failed: %w", r.name, err))
	if r.failedAt.add(stableAfter).remaining() <= 0 {
		r.limit = 0
	}
	r.limit, r.failedAt = min(max(2*r.limit, retryDelayFirst), retryDelayMax), now()
}

// delay returns the time to wait before the next attempt, which is 0 without an error.
func (r *retries) delay() time.Duration {
	if _, failing := r.c.failures.Load(r); !failing {
		return 0
	}
	return r.limit/2 + rand.N(r.limit/2)
}

// clear withdraws the error. The owner must also call it when it ends.
func (r *retries) clear() { r.c.failures.Delete(r) }

// failingWork returns the error of any background work that is retrying.
func (c *Client) failingWork() error {
	for _, err := range c.failures.Range {
		return err.(error)
	}
	return nil
}
