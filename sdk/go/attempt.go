package baton

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// attempt is one run of a job. It occupies a slot of its worker until the outcome is reported and
// the handler has returned, or until the handler is hung.
type attempt struct {
	*claim
	w                          *worker
	observed                   *observation
	outcome, reservation, slot sync.Once
	// isWatched is set by the first call of watchForHang.
	isWatched atomic.Bool
	// settled is closed once the outcome is reported. A handler that is past its time limit may still run.
	settled chan struct{}
	// admitted is closed when a suspect starts. Its isolation ends once a job of the worker has run for isolation, or never if 0.
	admitted  chan struct{}
	isolation time.Duration
	// exclusive marks the last attempt of a suspect.
	exclusive bool
}

// attemptSet has the attempts of a worker that are not settled, with their start times.
type attemptSet struct {
	mu  sync.Mutex
	all map[*attempt]time.Time
}

func (s *attemptSet) add(a *attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[a] = time.Now()
}

func (s *attemptSet) remove(a *attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, a)
}

// oldest returns the attempt other than except that has started first, or nil.
func (s *attemptSet) oldest(except *attempt) (first *attempt, started time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a, at := range s.all {
		if a != except && (first == nil || at.Before(started)) {
			first, started = a, at
		}
	}
	return first, started
}

// start runs a claimed job in the background.
func (w *worker) start(stopping context.Context, job wireJob, c *claim) *attempt {
	a := &attempt{claim: c, w: w, settled: make(chan struct{})}
	if job.Isolated {
		a.admitted, a.isolation, a.exclusive = make(chan struct{}), fromMillis(job.Isolation), job.Exclusive
	}
	w.reserved.Add(1)
	w.handlers.Add(1)
	w.unsettled.add(a)
	go a.run(stopping, job)
	return a
}

// endReservation lets the worker claim another job for the attempt's slot.
func (a *attempt) endReservation() {
	a.reservation.Do(func() {
		a.w.reserved.Add(-1)
		notify(a.w.wake)
	})
}

func (a *attempt) freeSlot() {
	a.slot.Do(a.w.slots.release)
	a.endReservation()
}

// dismissal is the loss that signals a handler at the end of the grace period. The job is still claimed.
func dismissal() *Error { return lostError(LossClaimEnded, "the worker is stopping") }

// run calls the handler and reports the outcome.
func (a *attempt) run(stopping context.Context, job wireJob) {
	w := a.w
	// The slot's previous job may still be reporting its acknowledgement to the hooks.
	_ = w.slots.acquire(context.Background())
	work := &activity{kind: "job of queue", name: a.id.Queue, owned: &a.ownership}
	begun := w.c.activities.begin(work)
	leave := sync.OnceFunc(func() {
		w.c.activities.end(work)
		a.forget()
		a.freeSlot()
		w.handlers.Done()
	})
	defer leave()

	a.observed = w.c.observe(a.ctx(), Operation{OperationJob, "queue", a.id.Queue, job.Token, job.ID})
	// This result remains if the handler calls runtime.Goexit.
	result := errors.New("the handler exited its goroutine")
	defer func() {
		if value := recover(); value != nil {
			result = crashError(value)
		}
		a.settle(printable(result))
	}()
	if !begun || job.Isolated && !a.isolate(stopping) || stopping.Err() != nil {
		a.dismiss(dismissal())
	}
	if loss := a.check(); loss != nil {
		result = loss
		return
	}
	defer context.AfterFunc(w.graceOver, func() { a.dismiss(dismissal()) })()
	defer context.AfterFunc(w.abandoned, func() {
		defer leave()
		a.log(slog.LevelWarn, "baton: abandoning a handler that has not stopped after the grace period")
		a.lose(dismissal())
		a.interrupt()
	})()
	running, returned := context.WithCancel(context.Background())
	defer returned()
	if a.timeLimit > 0 {
		defer a.enforceTimeLimit(func() {
			go a.watchForHang(running, leave)
			a.interrupt()
		})()
	}
	defer context.AfterFunc(a.forfeited(), func() {
		if detailsOf(context.Cause(a.forfeited())).Code == LossJobRemoved {
			a.watchForHang(running, leave)
		}
	})()
	if job.Headers == nil {
		job.Headers = map[string]string{}
	}
	result = a.source.handler(a.ctx(), &Job[[]byte]{
		Payload: job.content(), Queue: a.id.Queue, ID: job.ID, Token: job.Token, Attempt: job.Attempt, LastError: job.LastError,
		MaxAttempts: job.MaxAttempts, Batch: job.Batch.toOutcome(),
		Group: job.Group, Key: job.Key, EnqueuedAt: optionalTime(job.Enqueued), headers: &job.Headers, claim: a.claim,
		Tenant: job.Tenant, PartOf: job.PartOf, After: job.After,
	})
}

// isolate waits until a suspect may run, and starts its attempt. It reports whether the handler may run.
func (a *attempt) isolate(stopping context.Context) bool {
	ctx, cancel := alsoUntil(stopping, a.ctx())
	defer cancel()
	for {
		// An exclusive attempt is the oldest, because it has started alone.
		other, started := a.w.unsettled.oldest(a)
		limit := a.isolation
		if other != nil && (a.exclusive || other.exclusive) {
			limit = 0
		}
		if other == nil || !other.settlesWithin(ctx, started, limit) {
			break
		}
	}
	if ctx.Err() != nil {
		return false
	}
	a.log(slog.LevelInfo, "baton: a job is suspected of crashing its workers")
	err := a.w.deliver(ctx, request{path: "/v1/queue/start", body: a.id.address(object{})})
	switch e := detailsOf(err); {
	case err == nil:
		a.w.unsettled.add(a) // resets the start time
		close(a.admitted)
	case ctx.Err() != nil:
	case e.Kind == ErrLost:
		a.lose(&e)
	default:
		a.report(err)
		// The job is claimed again as soon as it is returned.
		sleep(ctx, time.Second)
	}
	return err == nil
}

// waitOutIsolation waits until a suspect is settled, or has started and a job of its worker has run for the isolation time.
func (a *attempt) waitOutIsolation(ctx context.Context) {
	select {
	case <-a.admitted:
		_, started := a.w.unsettled.oldest(nil)
		a.settlesWithin(ctx, started, a.isolation)
	case <-a.settled:
	case <-ctx.Done():
	}
}

// settlesWithin waits for the outcome until limit after from. A limit of 0 never passes.
func (a *attempt) settlesWithin(ctx context.Context, from time.Time, limit time.Duration) bool {
	if limit == 0 {
		return await(ctx, a.settled)
	}
	ctx, cancel := context.WithDeadline(ctx, from.Add(limit))
	defer cancel()
	return await(ctx, a.settled)
}

// settle reports the first outcome only. A later call waits for that report.
func (a *attempt) settle(result error) {
	a.outcome.Do(func() {
		defer close(a.settled)
		defer a.w.unsettled.remove(a)
		a.observed.end(a.conclude(result, a.finish(lostError(LossReleased, "the handler has returned"))))
	})
}

// interrupt settles a lost attempt without waiting for its handler.
func (a *attempt) interrupt() { a.settle(a.check()) }

func (a *attempt) log(level slog.Level, message string, details ...any) {
	a.w.c.t.log.Log(context.Background(), level, message, append([]any{"queue", a.id.Queue, "job", a.id.ID}, details...)...)
}
