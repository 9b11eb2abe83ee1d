package baton

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	defaultGrace = 30 * time.Second
	// giveUpTime is how long Close allows after the grace period for a handler to give up and for its job to be returned.
	giveUpTime = time.Second
)

// A WorkOption configures [Work] or [Client.WorkQueues].
type WorkOption func(*worker) error

// Concurrency sets the maximum number of handlers that run at a time, apart from hung ones; see
// [TimeLimit]. Default: 1.
func Concurrency(n int) WorkOption {
	return func(w *worker) error {
		w.concurrency = n
		return checkPositive("Concurrency", n)
	}
}

// Attempts sets the number of attempts after which a job is dead-lettered. Default: that of the queue's policy.
func Attempts(n int) WorkOption {
	return func(w *worker) error {
		w.attempts = n
		return checkPositive("Attempts", n)
	}
}

// Grace sets how long a stopping worker waits before it cancels the contexts of its handlers. Default: 30 s, or 25 s
// with [StopOnSignals].
func Grace(d time.Duration) WorkOption {
	return func(w *worker) error {
		w.grace, w.hasGrace = d, true
		return checkNotNegative("Grace", d)
	}
}

// TimeLimit sets the maximum duration of an attempt. The handler's context is then cancelled, and the attempt fails at once.
// Default: that of the queue's policy, or unlimited.
//
// A handler that still runs 2 s after its time limit or the cancellation of its job is hung. It frees
// its slot, and its result is dropped. With more than 32 hung handlers, or more than the
// [Concurrency] if that is higher, the worker stops and fails with [ErrBusy].
func TimeLimit(d time.Duration) WorkOption {
	return func(w *worker) error {
		w.timeLimit = d
		return checkNotNegative("TimeLimit", d)
	}
}

// OnError sets a function that receives each error that the worker survives, such as that of a handler, or [ErrLost] for a
// refused acknowledgement. Several goroutines may call it at once. Default: log a warning, or a lost claim at
// the info level.
func OnError(report func(error)) WorkOption {
	return func(w *worker) error {
		w.onError = report
		return nil
	}
}

func checkNotNegative(name string, d time.Duration) error {
	if d < 0 {
		return newError(ErrInvalid, "%s is %v, but must not be negative", name, d)
	}
	return nil
}

// Work claims the jobs of a queue and calls handler for each, until ctx ends. It outlasts outages and session losses.
//
// If the handler returns nil, the job is acknowledged. After an error or a panic, the job is retried with backoff; see also
// [Permanent], [RetryIn] and [Postpone]. For the decoding of the payload, see [NewHandler]. The handler's context has the
// values of ctx, and is cancelled with a cause that matches [ErrLost] when the handler should stop. Delivery is at least
// once, so the handler must be idempotent. A handler that gives up must return an error: nil acknowledges the job even after
// a loss, if the server still has the claim.
//
// When ctx ends, Work claims nothing new and gives the handlers a [Grace] period. It then cancels their contexts, and
// returns each job whose handler gives up with an error to the queue, without counting the attempt. Work returns after
// all handlers have: with nil, with [ErrClosed] if the client was closed, or with an error that retrying does not fix,
// such as [ErrDenied]. If ctx carries a hold that is lost, Work signals the handlers at once, returns their jobs to the
// queue, and fails with [ErrLost]. To stop on SIGTERM, see [StopOnSignals].
//
// Work waits for a hung handler only until 1 s after the grace period; see [TimeLimit].
func Work[T any](ctx context.Context, q *Queue, handler func(context.Context, *Job[T]) error, options ...WorkOption) error {
	return q.c.WorkQueues(ctx, []Route{{Queue: q.name, Handler: NewHandler(handler)}}, options...)
}

// Route assigns a handler to one queue of [Client.WorkQueues].
type Route struct {
	Queue string
	// Weight is the queue's share of the claims, relative to the other queues that have jobs. Default: 1.
	Weight int
	// Handler is usually the result of [NewHandler]. Several routes can share one.
	Handler Handler
}

// WorkQueues is like [Work] for up to 4096 queues, which share one [Concurrency] and one long poll. It selects each queue at
// random, in proportion to its weight, so no queue starves.
func (c *Client) WorkQueues(ctx context.Context, routes []Route, options ...WorkOption) error {
	if len(routes) == 0 {
		return newError(ErrInvalid, "WorkQueues needs at least one route")
	}
	w := &worker{
		Queue: c.Queue(routes[0].Queue), sources: map[string]*source{}, enclosing: enclosureOf(ctx),
		concurrency: 1, grace: defaultGrace, hungAfter: defaultHungAfter,
	}
	for _, option := range options {
		if err := option(w); err != nil {
			return err
		}
	}
	if w.stopsOnSignals && !w.hasGrace {
		w.grace = signalGrace
	}
	for _, route := range routes {
		if err := w.addSource(route); err != nil {
			return err
		}
	}
	return w.enclosing.explain(w.run(ctx))
}

type worker struct {
	// Queue is that of the first route. It is embedded because apidiff counts it as public, through WorkOption.
	*Queue
	sources map[string]*source
	// weights has a WeightedQueue message for each source.
	weights                     []object
	middleware                  []Middleware
	concurrency, attempts       int
	grace, timeLimit, hungAfter time.Duration
	hasGrace, stopsOnSignals    bool
	onError                     func(error)
	enclosing                   enclosure

	slots semaphore
	// reserved counts the attempts that have a slot or wait for one, except those that a claim has acknowledged.
	reserved atomic.Int64
	// hung counts the handlers that ignore their time limit or the cancellation of their job.
	hung   atomic.Int64
	outbox outbox
	// wake tells claimJobs that reserved has fallen or the outbox has grown.
	wake      chan struct{}
	handlers  sync.WaitGroup
	unsettled attemptSet
	// stopping ends when the worker must claim nothing more.
	stopping context.Context
	stop     context.CancelCauseFunc
	// dropsHung ends when the worker no longer waits for hung handlers.
	dropsHung context.Context
	dropHung  context.CancelFunc
	// graceOver ends when the handlers of a stopping worker must give up.
	graceOver context.Context
	// abandoned ends when the worker no longer waits for its handlers, because the process is about to exit.
	abandoned context.Context

	// Only claimJobs uses the remaining fields.
	// misses counts the consecutive polls that found the selected queue empty.
	misses int
	// hasBacklog is whether the last claim got all the jobs that it asked for, so that the next one probably need not wait.
	hasBacklog bool
	// suspect is the isolated attempt that the last poll has started, or nil.
	suspect *attempt
}

func (w *worker) run(ctx context.Context) error {
	cleanup := giveUpTime
	if w.stopsOnSignals {
		// The jobs of abandoned handlers are returned only after giveUpTime.
		cleanup *= 2
	}
	// The max guards against an overflow.
	stopping, end, err := w.c.beginLoop(ctx, &activity{stopTime: max(w.grace, w.grace+cleanup)})
	if err != nil {
		return err
	}
	defer end()
	w.stopping, w.stop = context.WithCancelCause(stopping)
	stop := func() { w.stop(nil) }
	w.dropsHung, w.dropHung = context.WithCancel(context.Background())
	graceOver, endGrace := context.WithCancel(context.Background())
	abandoned, abandon := context.WithCancel(context.Background())
	defer abandon()
	running, finish := context.WithCancel(context.Background())
	w.slots, w.graceOver, w.abandoned = make(semaphore, w.concurrency), graceOver, abandoned
	w.unsettled.all, w.wake = map[*attempt]time.Time{}, make(chan struct{}, 1)

	// The grace period runs while the last poll is being abandoned.
	var helpers taskGroup
	helpers.start(func() {
		<-w.stopping.Done()
		sleep(graceOver, w.grace)
		endGrace()
		sleep(running, giveUpTime)
		w.dropHung()
	})
	if w.stopsOnSignals {
		w.handleSignals(running, &helpers, stop, endGrace, abandon)
	}
	err = w.claimJobs(w.stopping)
	stop()
	w.handlers.Wait()
	finish()
	endGrace()
	helpers.close()
	if hung, isHung := context.Cause(w.stopping).(hungError); isHung {
		return hung.error
	}
	if err == nil && ctx.Err() == nil && w.c.stopping.Err() != nil {
		return closedError()
	}
	return err
}

// report passes on an error that the worker survives. queue is empty if the error concerns all queues.
func (w *worker) report(queue string, err error) {
	if w.onError == nil {
		w.c.t.log.Warn("baton: worker error", "queue", queue, "error", err)
	}
	w.callOnError(queue, err)
}

func (w *worker) callOnError(queue string, err error) {
	if w.onError == nil {
		return
	}
	if len(w.sources) > 1 && queue != "" {
		err = fmt.Errorf("queue %q: %w", queue, err)
	}
	defer func() {
		if value := recover(); value != nil {
			w.c.t.log.Error("baton: the OnError function has failed", "error", crashError(value))
		}
	}()
	w.onError(err)
}
