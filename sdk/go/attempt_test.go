package baton_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"baton.example/baton"
)

// tracedError prints a stack trace with %+v, like the errors of github.com/pkg/errors.
type tracedError struct{ error }

func (e tracedError) Format(f fmt.State, _ rune) {
	fmt.Fprint(f, e.error)
	if f.Flag('+') {
		fmt.Fprint(f, "\nmain.go:7")
	}
}

// pushSuspect pushes a job whose worker then dies, so that the job's second and last attempt is isolated.
func pushSuspect(ctx context.Context, t *testing.T, q queueFixture) {
	must(q.Push(ctx, "suspect", baton.JobAttempts(2)))(t)
	abandonJobs(t, q)
}

// abandonJobs claims the available jobs with a session that then ends.
func abandonJobs(t *testing.T, q queueFixture) {
	var opened struct{ Session string }
	post(t, q.server, "/v1/session/open", `{"ttl_ms": 60000}`, &opened)
	post(t, q.server, "/v1/queue/next", fmt.Sprintf(`{"queue": %q, "client_renews": true, "most": 60, "session": %q}`, q.name, opened.Session), nil)
	revokeSession(t, q.server, opened.Session)
}

func TestTimeLimits(t *testing.T) {
	run := queueTests(t)
	run("an attempt fails at the limit, and its late result is dropped", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.SetPolicy(ctx, baton.QueuePolicy{Backoff: time.Hour}))(t)
		must(q.Push(ctx, "job"))(t)
		w := startWorker[string](ctx, t, q.Queue, baton.TimeLimit(100*time.Millisecond))
		a := receive(t, w.attempts)
		isLost(t, receive(t, w.errors), baton.LossTimeLimit)
		isLost(t, context.Cause(a.ctx), baton.LossTimeLimit)
		eventually(t, "the job is in backoff", func() bool { return must(q.Stats(ctx))(t).Delayed == 1 })
		a.result <- nil
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Delayed: 1, IdleWorkers: 1})
	})
	run("an operator extends the limit", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job"))(t)
		a := receive(t, startWorker[string](ctx, t, q.Queue, baton.TimeLimit(time.Second)).attempts)
		post(t, q.server, "/v1/queue/extend-job", fmt.Sprintf(`{"queue": %q, "id": %q, "fencing_token": %d, "time_limit_ms": 600000}`, q.name, a.ID, a.Token), nil)
		eventually(t, "the worker adopts the limit", func() bool {
			ok(t, a.Check())
			return a.TimeLeft() > time.Second
		})
	})
}

func TestFailures(t *testing.T) {
	run := queueTests(t)
	run("panics and traced errors have a stack trace", func(ctx context.Context, t *testing.T, q queueFixture) {
		id := must(q.Push(ctx, "job"))(t).ID
		handler := func(_ context.Context, job *textJob) error {
			if job.Attempt == 1 {
				return baton.RetryIn(0, fmt.Errorf("sending: %w", tracedError{errors.New("refused")}))
			}
			panic("boom")
		}
		async(func() error { return baton.Work(ctx, q.Queue, handler, baton.Attempts(2)) })
		is(t, q.Wait(ctx, id, nil), baton.ErrJobDead)
		failures := must(q.Job(ctx, id))(t).Failures
		equal(t, []string{failures[0].Error, failures[0].StackTrace, failures[1].Error}, []string{"sending: refused", "refused\nmain.go:7", "panic: boom"})
		contains(t, failures[1].StackTrace, "attempt_test.go")
	})
	run("a suspect runs alone among all queues", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushSuspect(ctx, t, q)
		ok(t, q.Pause(ctx))
		other, started, finish := q.server.Client.Queue(q.name+"-other"), make(chan string, 3), make(chan struct{})
		handler := baton.NewHandler(func(ctx context.Context, job *textJob) error {
			started <- job.Payload
			<-finish
			return nil
		})
		defer close(finish)
		routes := []baton.Route{{Queue: q.name, Handler: handler}, {Queue: q.name + "-other", Handler: handler}}
		async(func() error { return q.server.Client.WorkQueues(ctx, routes, baton.Concurrency(3)) })
		must(other.Push(ctx, "before"))(t)
		equal(t, receive(t, started), "before")
		ok(t, q.Resume(ctx))
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Claimed: 1})
		must(other.Push(ctx, "after"))(t)
		equal(t, len(started), 0)

		finish <- struct{}{}
		equal(t, receive(t, started), "suspect")
		equal(t, must(other.Stats(ctx))(t), baton.QueueStats{Available: 1})
		finish <- struct{}{}
		equal(t, receive(t, started), "after")
	})
	run("a stop returns a waiting suspect", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushSuspect(ctx, t, q)
		must(q.Push(ctx, "healthy", baton.Priority(0)))(t)
		w := startWorker[string](ctx, t, q.Queue, baton.Concurrency(2))
		receive(t, w.attempts)
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Claimed: 2})
		w.stop()
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Claimed: 1, Available: 1})
		equal(t, len(w.attempts), 0)
	})
}

func TestIsolationTime(t *testing.T) {
	run := queueTests(t)
	// work starts a worker with one suspect for each limit on attempts, and an isolation time of 1 ms.
	work := func(ctx context.Context, t *testing.T, q queueFixture, limits ...int) *testWorker[int] {
		must(q.SetPolicy(ctx, baton.QueuePolicy{Backoff: time.Millisecond}))(t)
		for _, limit := range limits {
			must(q.Push(ctx, limit, baton.JobAttempts(limit)))(t)
		}
		abandonJobs(t, q)
		abandonJobs(t, q)
		p := newProxy(t, q.server)
		p.set("/v1/queue/next", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			response := httptest.NewRecorder()
			forward.ServeHTTP(response, r)
			respond(response.Code, regexp.MustCompile(`"isolation_ms":\s*\d+`).ReplaceAllString(response.Body.String(), `"isolation_ms":1`))(w, r)
		})
		return startWorker[int](ctx, t, p.client(t, baton.Options{}).Queue(q.name), baton.Concurrency(len(limits)))
	}
	run("long suspects regain their concurrency", func(ctx context.Context, t *testing.T, q queueFixture) {
		w := work(ctx, t, q, 9, 9, 9)
		for range 3 {
			equal(t, receive(t, w.attempts).Attempt, 3)
		}
	})
	for _, limits := range [][]int{{3, 9}, {9, 3}} {
		run(fmt.Sprint("suspects do not overlap if one is on its last attempt ", limits), func(ctx context.Context, t *testing.T, q queueFixture) {
			w := work(ctx, t, q, limits...)
			receive(t, w.attempts)
			awaitStats(ctx, t, q.Queue, baton.QueueStats{Claimed: 2})
			eventually(t, "the server takes the second suspect back", func() bool { return must(q.Stats(ctx))(t).Claimed == 1 })
			equal(t, len(w.attempts), 0)
		})
	}
}

func TestOutcomesAreDeliveredAfterTheSessionsDeadline(t *testing.T) {
	ctx, s := start(t)
	p, q := newProxy(t, s), s.Client.Queue("q")
	p.set("/v1/queue/acknowledge", badGateway)
	must(q.PushMany(ctx, []baton.NewJob{{Payload: 1}, {Payload: 2}, {Payload: 3}}))(t)
	w := startWorker[int](ctx, t, p.client(t, baton.Options{TTL: shortTTL}).Queue("q"), baton.Concurrency(3), baton.Attempts(1))
	early, late, failing := receive(t, w.attempts), receive(t, w.attempts), receive(t, w.attempts)
	p.set("/v1/queue/next", badGateway)
	early.result <- nil
	// The server keeps the session, but the client never hears of a renewal.
	p.set("/v1/session/renew", loseResponse)
	receive(t, late.ctx.Done())
	w.stop()
	late.result <- nil
	failing.result <- errors.New("interrupted")
	p.set("/v1/queue/acknowledge", nil)
	p.set("/v1/queue/next", nil)
	ok(t, receive(t, w.stopped))
	equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1})
}

func TestALostSessionIsRenewedForItsHandlers(t *testing.T) {
	ctx, s := start(t)
	p, q := newProxy(t, s), s.Client.Queue("q")
	must(q.Push(ctx, 1))(t)
	w := startWorker[int](ctx, t, p.client(t, baton.Options{TTL: shortTTL}).Queue("q"))
	running := receive(t, w.attempts)
	p.set("/v1/session/renew", loseResponse)
	receive(t, running.ctx.Done())
	// The worker has no free slot, so it opens no other session.
	renewals := make(chan struct{}, 100)
	p.set("/v1/session/renew", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		forward.ServeHTTP(w, r)
		renewals <- struct{}{}
	})
	receive(t, renewals)
	receive(t, renewals)
	w.stop()
	running.result <- nil
	ok(t, receive(t, w.stopped))
	equal(t, must(q.Stats(ctx))(t), baton.QueueStats{})
}
