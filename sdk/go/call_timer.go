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
	deadline instant
	// queued is when the call began to wait for its turn, or 0.
	queued instant
}

// start returns a child of ctx that ends at the timeout. The caller must call stop.
func (c *callTimer) start(ctx context.Context, timeout time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = now().add(timeout)
	c.timer = time.AfterFunc(timeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if left := c.deadlineLocked().remaining(); left > 0 && ctx.Err() == nil {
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

func (c *callTimer) deadlineLocked() instant {
	if c.queued == 0 {
		return c.deadline
	}
	return c.deadline + max(instant(c.responded.Load())-c.queued, 0)
}

func (c *callTimer) enterQueue() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queued = now()
}

func (c *callTimer) leaveQueue() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline, c.queued = c.deadlineLocked(), 0
}
