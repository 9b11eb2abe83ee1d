package baton

import (
	"context"
	"math"
	"time"
)

// Rate is the rate of a [RateLimiter]. All clients of a limiter should use the same rate.
type Rate struct {
	// Limit is the number of permits per period. Required.
	Limit int
	// Period defaults to one second.
	Period time.Duration
	// Burst is the maximum number of permits that accumulate while the limiter is idle. Default: Limit.
	Burst int
}

// RateLimiter is a cluster-wide rate limiter. Its permits are consumed, not released.
type RateLimiter struct {
	t    *transport
	name string
	rate Rate
}

// RateLimiter returns the rate limiter with this name.
func (c *Client) RateLimiter(name string, rate Rate) *RateLimiter {
	return &RateLimiter{c.t, name, rate}
}

// TryAcquire consumes permits if they are available now. Otherwise it fails with [ErrBusy] and sets [Error.RetryAfter].
func (l *RateLimiter) TryAcquire(ctx context.Context, permits int) error {
	return l.request(ctx, permits, 0)
}

// Acquire waits for permits and consumes them. It fails with [ErrBusy] as soon as it is clear that they will not be
// available before the deadline of ctx.
func (l *RateLimiter) Acquire(ctx context.Context, permits int) error {
	remaining := func() time.Duration {
		if deadline, ok := ctx.Deadline(); ok {
			return time.Until(deadline)
		}
		return math.MaxInt64
	}
	// The first request does not wait, so that it detects a silent endpoint quickly.
	err := l.TryAcquire(ctx, permits)
	for {
		busy := detailsOf(err)
		if busy.Kind != ErrBusy || busy.RetryAfter >= remaining() {
			return err
		}
		sleep(ctx, busy.RetryAfter-longPoll/2)
		if err = l.request(ctx, permits, max(min(remaining(), longPoll), 0)); err != nil && ctx.Err() != nil {
			return waitError(contextError(ctx), "rate limiter %q had no permits in time", l.name)
		}
	}
}

func (l *RateLimiter) request(ctx context.Context, permits int, wait time.Duration) error {
	if err := checkPositive("permits", permits); err != nil {
		return err
	}
	req := request{path: "/v1/rate/acquire", id: newRequestID(), wait: wait, body: object{
		"limiter":   l.name,
		"limit":     l.rate.Limit,
		"period_ms": millis(l.rate.Period),
		"burst":     l.rate.Burst,
		"permits":   permits,
		"wait_ms":   wait.Milliseconds(),
	}}
	if wait > 0 {
		req.lane, req.persistent = laneLong, true
	}
	var response struct {
		Acquired   bool
		RetryAfter int64 `json:"retry_after_ms,string"`
	}
	if _, err := l.t.call(ctx, req, &response); err != nil || response.Acquired {
		return err
	}
	busy := newError(ErrBusy, "rate limiter %q has the permits in %v", l.name, fromMillis(response.RetryAfter))
	busy.RetryAfter = fromMillis(response.RetryAfter)
	return busy
}
