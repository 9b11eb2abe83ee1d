package baton

import (
	"context"
	"sync"
)

// taskGroup counts running tasks. Unlike a WaitGroup, it refuses new tasks once it is closed.
type taskGroup struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// enter registers a task, which must call leave. It reports false if the group is closed.
func (g *taskGroup) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.running.Add(1)
	}
	return !g.closed
}

func (g *taskGroup) leave() { g.running.Done() }

// start runs task in a goroutine. It reports false if the group is closed.
func (g *taskGroup) start(task func()) bool {
	if !g.enter() {
		return false
	}
	go func() {
		defer g.leave()
		task()
	}()
	return true
}

// close waits for the running tasks.
func (g *taskGroup) close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.running.Wait()
}

// semaphore limits concurrency within the process. A context can interrupt the wait.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	}
}

func (s semaphore) tryAcquire() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

func (s semaphore) release() { <-s }

// notify wakes the receiver of a channel with capacity 1, without blocking.
func notify(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// await receives from a channel. It reports false if ctx ends first.
func await[T any](ctx context.Context, channel <-chan T) bool {
	select {
	case <-channel:
		return true
	case <-ctx.Done():
		return false
	}
}

// alsoUntil returns a child of ctx that also ends when other does, with the cause of other.
func alsoUntil(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if other.Err() != nil {
		cancel(context.Cause(other))
	}
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// untilAll returns a child of ctx that also ends once all the others have.
func untilAll(ctx context.Context, others []context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for _, other := range others {
			await(ctx, other.Done())
		}
	}()
	return ctx, cancel
}
