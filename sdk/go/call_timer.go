package baton

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// callTimer enforces [Options.Timeout]. A backlog that is being served is not an outage, so the time that a call spends in a
// queue counts only from the latest response to another call.
type callTimer struct {
	// responded points to transport.responded.
	responded *atomic.Int64

	mu       sync.Mutex
	timer    *time.Timer
	deadline time.Duration
	// queued is the uptime at which the call began to wait for its turn, or 0.
	queued time.Duration
}

// start returns a child of ctx that ends at the timeout. The caller must call stop.
func (c *callTimer) start(ctx context.Context, timeout time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = uptime() + timeout
	c.timer = time.AfterFunc(timeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if left := c.deadlineLocked() - uptime(); left > 0 && ctx.Err() == nil {
			c.timer.Reset(left)
		} else {
			cancel()
		}
	})
	return ctx, func() {
		cancel()
		c.timer.Stop()
	}
}

func (c *callTimer) deadlineLocked() time.Duration {
	if c.queued == 0 {
		return c.deadline
	}
	return c.deadline + max(time.Duration(c.responded.Load())-c.queued, 0)
}

func (c *callTimer) enterQueue() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queued = uptime()
}

func (c *callTimer) leaveQueue() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline, c.queued = c.deadlineLocked(), 0
}
