package baton

import (
	"context"
	"fmt"
	"time"
)

// extensionTimeout limits the check for an extended time limit. It is also the least time left that counts as an extension.
const extensionTimeout = time.Second

// enforceTimeLimit starts the job's time limit. At the limit, it loses the claim and calls onOverdue in a goroutine. The
// caller must call stop.
func (c *claim) enforceTimeLimit(onOverdue func()) (stop func()) {
	expiry := now().add(c.timeLimit)
	c.s.lock()
	c.expiry, c.expireLocked = expiry, func() {
		if c.expiry.add(extensionTimeout).remaining() <= 0 {
			c.timeOutLocked()
		}
	}
	c.s.unlock()

	running, stop := context.WithCancel(context.Background())
	go func() {
		for sleepUntil(running, expiry) {
			expiry = c.extendedExpiry()
			c.extendOrTimeOut(expiry)
			if c.overdueError() != nil {
				onOverdue()
				return
			}
			if expiry == 0 {
				// The handler has returned in the meantime.
				return
			}
		}
	}()
	return stop
}

// extendedExpiry returns the end of a time limit that an operator has extended, or 0.
func (c *claim) extendedExpiry() instant {
	ctx, cancel := context.WithTimeout(c.forfeited(), extensionTimeout)
	defer cancel()
	var info struct {
		Job      claimID
		TimeLeft int64 `json:"time_left_ms,string"`
	}
	sent, err := c.s.t.call(ctx, request{path: "/v1/queue/job", body: object{"queue": c.id.Queue, "id": c.id.ID}}, &info)
	if left := fromMillis(info.TimeLeft); err == nil && info.Job.Token == c.id.Token && left > extensionTimeout {
		return sent.add(left)
	}
	return 0
}

// extendOrTimeOut applies the result of extendedExpiry.
func (c *claim) extendOrTimeOut(extended instant) {
	c.s.lock()
	defer c.s.unlock()
	if extended == 0 {
		c.timeOutLocked()
	} else {
		c.expiry = extended
	}
}

func (c *claim) timeOutLocked() {
	if !c.finished && c.overdue == nil {
		c.overdue = lostError(LossTimeLimit, fmt.Sprintf("the job exceeded its time limit of %v", c.timeLimit))
		c.loseLocked(c.overdue)
	}
}

// overdueError returns the loss of an attempt that has exceeded its time limit, or nil.
func (c *claim) overdueError() *Error {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return c.overdue
}
