package baton

import (
	"context"
	"math/rand/v2"
	"time"
)

// instant is a reading of the clock that [now] returns.
type instant time.Duration

func (i instant) add(d time.Duration) instant { return i + instant(d) }

func (i instant) remaining() time.Duration { return time.Duration(i - now()) }

var clockOrigin = time.Now()

// uptime reads Go's monotonic clock. It needs no system call, but is unsafe for the deadline of a session; see [now].
func uptime() time.Duration { return time.Since(clockOrigin) }

// sleep waits for d. It reports false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// sleepUntil waits until the clock reaches t. It reports false if ctx ends first.
func sleepUntil(ctx context.Context, t instant) bool {
	// Go's timers stop while the machine is suspended, so a single long sleep could end late.
	const step = 250 * time.Millisecond
	for current := now(); current < t; current = now() {
		// Aligned steps let all goroutines share one wakeup.
		if !sleep(ctx, min(time.Duration(t-current), step-time.Duration(current)%step)) {
			return false
		}
	}
	return ctx.Err() == nil
}

// backoff returns a jittered delay that doubles with the number of earlier retries, from 25 ms to 800 ms.
func backoff(retries int) time.Duration {
	limit := 25 * time.Millisecond << min(retries, 5)
	return limit/2 + rand.N(limit/2)
}

// millis converts a duration for the wire. It rounds away from zero, because 0 selects the server's default.
func millis(d time.Duration) int64 {
	ms := d.Milliseconds()
	switch rest := d % time.Millisecond; {
	case rest > 0:
		ms++
	case rest < 0:
		ms--
	}
	return ms
}

func fromMillis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
