package baton

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	defaultAttempts = 25
	// giveUpTime is how long Close allows after the grace period for a handler to give up and for its job to be returned.
	giveUpTime = time.Second
)

// A WorkOption configures [Work] or [Client.WorkQueues].
type WorkOption func(*worker) error

// Concurrency sets the maximum number of handlers that run at a time. Default: 1.
func Concurrency(n int) WorkOption {
	return func(w *worker) error {
		w.concurrency = n
		return checkPositive("Concurrency", n)
	}
}

// Attempts sets the number of attempts after which a job is dead-lettered. Default: that of the queue's policy, or 25.
func Attempts(n int) WorkOption {
	return func(w *worker) error {
		w.attempts = n
		return checkPositive("Attempts", n)
	}
}

// Grace sets how long a stopping worker waits before it cancels the contexts of its handlers. Default: 30 s.
func Grace(d time.Duration) WorkOption {
	return func(w *worker) error {
		w.grace = d
		return checkNotNegative("Grace", d)
	}
}

// TimeLimit sets the maximum duration of an attempt. The handler's context is then cancelled, and the attempt fails once
// the handler has returned. Default: that of the queue's policy, or unlimited.
func TimeLimit(d time.Duration) WorkOption {
	return func(w *worker) error {
		w.timeLimit = d
		return checkNotNegative("TimeLimit", d)
	}
}

// OnError sets a function that receives each error that the worker survives, such as that of a handler, or [ErrLost] for a
// refused acknowledgement. Several goroutines may call it at once. Default: log a warning.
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
// [Permanent], [RetryIn] and [Postpone]. A payload that cannot be decoded is dead-lettered. The handler's context has the
// values of ctx, and is cancelled with a cause that matches [ErrLost] when the handler should stop. Delivery is at least
// once, so the handler must be idempotent.
//
// When ctx ends, Work claims nothing new and gives the handlers a [Grace] period. It then cancels their contexts, and
// returns each job whose handler gives up with an error to the queue, without counting the attempt. Work returns after
// all handlers have: with nil, with [ErrClosed] if the client was closed, or with an error that retrying does not fix,
// such as [ErrDenied]. If ctx carries a hold that is lost, Work signals the handlers at once, returns their jobs to the
// queue, and fails with [ErrLost].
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
	w := &worker{Queue: c.Queue(routes[0].Queue), concurrency: 1, grace: 30 * time.Second, sources: map[string]*source{}, enclosing: enclosureOf(ctx)}
	for _, option := range options {
		if err := option(w); err != nil {
			return err
		}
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
	weights               []object
	middleware            []Middleware
	concurrency, attempts int
	grace, timeLimit      time.Duration
	onError               func(error)
	enclosing             enclosure

	slots    semaphore
	handlers sync.WaitGroup
	// graceOver ends when the handlers of a stopping worker must give up.
	graceOver context.Context
	// misses counts the consecutive polls that found the selected queue empty. Only claimJobs uses it.
	misses int
}

func (w *worker) run(ctx context.Context) error {
	// The max guards against an overflow.
	stopping, end, err := w.c.beginLoop(ctx, &activity{goroutine: goroutineID(), stopTime: max(w.grace, w.grace+giveUpTime)})
	if err != nil {
		return err
	}
	defer end()
	stopping, stop := context.WithCancel(stopping)
	graceOver, endGrace := context.WithCancel(context.Background())
	w.slots, w.graceOver = make(semaphore, w.concurrency), graceOver

	// The grace period runs while the last poll is being abandoned.
	var timer sync.WaitGroup
	timer.Add(1)
	go func() {
		defer timer.Done()
		<-stopping.Done()
		sleep(graceOver, w.grace)
		endGrace()
	}()
	err = w.claimJobs(stopping)
	stop()
	w.handlers.Wait()
	endGrace()
	timer.Wait()
	if err == nil && ctx.Err() == nil && w.c.stopping.Err() != nil {
		return closedError()
	}
	return err
}

// dismissal is the loss that signals a handler at the end of the grace period. The job is still claimed.
func dismissal() *Error { return lostError(LossClaimEnded, "the worker is stopping") }

// process runs the handler of a job and reports the outcome.
func (w *worker) process(stopping context.Context, job wireJob, c *claim) {
	defer w.handlers.Done()
	defer w.slots.release()
	defer c.forget()
	work := &activity{kind: "job of queue", name: c.id.Queue, owned: &c.ownership, goroutine: goroutineID()}
	begun := w.c.activities.begin(work)
	defer w.c.activities.end(work)

	observed := w.c.observe(c.ctx, Operation{OperationJob, "queue", c.id.Queue, job.Token, job.ID})
	// This result remains if the handler calls runtime.Goexit.
	result := errors.New("the handler exited its goroutine")
	defer func() {
		if value := recover(); value != nil {
			result = crashError(value)
		}
		observed.end(w.conclude(c, result, c.finish(lostError(LossClaimEnded, "the handler has returned"))))
	}()
	if !begun || stopping.Err() != nil {
		c.dismiss(dismissal())
	}
	if loss := c.check(); loss != nil {
		result = loss
		return
	}
	defer context.AfterFunc(w.graceOver, func() { c.dismiss(dismissal()) })()
	if c.timeLimit > 0 {
		defer time.AfterFunc(c.timeLimit, func() { c.lose(c.timeLimitLoss()) }).Stop()
	}
	result = c.source.handler(c.ctx, &Job[[]byte]{
		Payload: job.content(), Queue: c.id.Queue, ID: job.ID, Token: job.Token, Attempt: job.Attempt, LastError: job.LastError,
		MaxAttempts: cmp.Or(job.MaxAttempts, w.attemptLimit(c.source), c.source.policy.Load().Attempts),
		Group:       job.Group, Key: job.Key, EnqueuedAt: optionalTime(job.Enqueued), Headers: job.Headers, claim: c,
	})
}

func (w *worker) reportJob(c *claim, err error) {
	if err != nil {
		w.report(c.id.Queue, fmt.Errorf("job %s: %w", c.id.ID, err))
	}
}

// report passes on an error that the worker survives. queue is empty if the error concerns all queues.
func (w *worker) report(queue string, err error) {
	if w.onError != nil {
		if len(w.sources) > 1 && queue != "" {
			err = fmt.Errorf("queue %q: %w", queue, err)
		}
		w.onError(err)
		return
	}
	w.c.t.log.Warn("baton: worker error", "queue", queue, "error", err)
}
