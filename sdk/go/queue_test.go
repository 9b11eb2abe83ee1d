package baton_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"

	"baton.example/baton"
)

type textJob = baton.Job[string]

func acknowledge(context.Context, *textJob) error { return nil }

func awaitStats(ctx context.Context, t *testing.T, q *baton.Queue, want baton.QueueStats) {
	t.Helper()
	eventually(t, "the queue has the expected counts", func() bool { return must(q.Stats(ctx))(t) == want })
}

// attempt is a handler call, which lasts until the test sends its result.
type attempt[T any] struct {
	*baton.Job[T]
	ctx    context.Context
	result chan error
}

type testWorker[T any] struct {
	attempts chan attempt[T]
	errors   chan error
	stop     context.CancelFunc
	stopped  <-chan error
}

func startWorker[T any](ctx context.Context, t *testing.T, q *baton.Queue, options ...baton.WorkOption) *testWorker[T] {
	w := &testWorker[T]{attempts: make(chan attempt[T], 100), errors: make(chan error, 100)}
	ctx, w.stop = context.WithCancel(ctx)
	handler := func(ctx context.Context, job *baton.Job[T]) error {
		a := attempt[T]{job, ctx, make(chan error, 1)}
		w.attempts <- a
		select {
		case err := <-a.result:
			return err
		case <-t.Context().Done():
			return nil
		}
	}
	options = append(options, baton.OnError(func(err error) { w.errors <- err }))
	w.stopped = async(func() error { return baton.Work(ctx, q, handler, options...) })
	return w
}

func deadJobs(ctx context.Context, t *testing.T, q *baton.Queue) (jobs []baton.DeadJob) {
	for job, err := range q.Dead(ctx) {
		ok(t, err)
		jobs = append(jobs, job)
	}
	return jobs
}

func TestAWorkerDecodesAJobAndAcknowledgesItWithResults(t *testing.T) {
	type mail struct{ To string }
	ctx, s := start(t)
	q := s.Client.Queue("q")
	pushed := must(q.Push(ctx, mail{"ops"}, baton.JobGroup("g"), baton.JobKey("k")))(t)
	equal(t, must(q.Push(ctx, mail{"twice"}, baton.JobKey("k")))(t), baton.Pushed{ID: pushed.ID, Existed: true})

	w := startWorker[mail](ctx, t, q, baton.Concurrency(2))
	a := receive(t, w.attempts)
	equal(t, []any{a.Payload, a.ID, a.Attempt, a.Group, a.Key}, []any{mail{"ops"}, pushed.ID, 1, "g", "k"})
	ok(t, a.Check())
	a.SetResult("sent", []byte("yes"))
	a.result <- nil
	awaitStats(ctx, t, q, baton.QueueStats{IdleWorkers: 1})
	equal(t, string(must(s.Client.Get(ctx, "sent"))(t).Value), "yes")

	w.stop()
	ok(t, receive(t, w.stopped))
	equal(t, len(w.errors), 0)
}

func TestJobsArriveByPriorityWithinTheConcurrency(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	pushed := must(q.PushMany(ctx, []baton.NewJob{
		{Payload: "later", Options: []baton.PushOption{baton.Delay(time.Hour), baton.Priority(0)}},
		{Payload: "last"},
		{Payload: []byte{255}, Options: []baton.PushOption{baton.Priority(0)}},
	}))(t)
	equal(t, len(pushed), 3)

	w := startWorker[[]byte](ctx, t, q)
	first := receive(t, w.attempts)
	equal(t, first.Payload, []byte{255})
	equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1, Claimed: 1, Delayed: 1})
	first.result <- nil
	equal(t, string(receive(t, w.attempts).Payload), "last")
}

func TestAFailingJobIsRetriedUntilThePolicyDeadLettersIt(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.SetPolicy(ctx, baton.QueuePolicy{Attempts: 2, Backoff: time.Hour}))(t)
	id := must(q.Push(ctx, "job"))(t).ID
	w := startWorker[string](ctx, t, q)

	boom := errors.New("boom")
	receive(t, w.attempts).result <- baton.RetryIn(0, boom)
	is(t, receive(t, w.errors), boom)
	second := receive(t, w.attempts)
	equal(t, []any{second.Attempt, second.LastError}, []any{2, "boom"})
	second.result <- errors.New("again \xff")
	awaitStats(ctx, t, q, baton.QueueStats{Dead: 1, IdleWorkers: 1})
	equal(t, deadJobs(ctx, t, q), []baton.DeadJob{{ID: id, Data: []byte("job"), Attempts: 2, LastError: "again ?"}})

	equal(t, must(q.Revive(ctx, id))(t), 1)
	revived := receive(t, w.attempts)
	equal(t, revived.Attempt, 1)
	revived.result <- baton.Permanent(boom)
	awaitStats(ctx, t, q, baton.QueueStats{Dead: 1, IdleWorkers: 1})
	equal(t, must(q.ReviveAll(ctx))(t), 1)
}

func TestAFailedJobStaysInBackoffWhileOtherJobsRun(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.SetPolicy(ctx, baton.QueuePolicy{Backoff: time.Hour, BackoffMax: time.Hour}))(t)
	pushed := must(q.PushMany(ctx, []baton.NewJob{{Payload: "bad"}, {Payload: "good"}}))(t)
	w := startWorker[string](ctx, t, q)

	receive(t, w.attempts).result <- errors.New("boom")
	next := receive(t, w.attempts)
	equal(t, next.Payload, "good")
	next.result <- nil
	awaitStats(ctx, t, q, baton.QueueStats{Delayed: 1, IdleWorkers: 1})
	failed := must(q.Job(ctx, pushed[0].ID))(t)
	equal(t, []any{failed.State, failed.Attempt, failed.LastError}, []any{baton.JobDelayed, 1, "boom"})
}

func TestWithoutAPolicyAJobHas25Attempts(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.Push(ctx, "job"))(t)
	async(func() error {
		return baton.Work(ctx, q, func(context.Context, *textJob) error { return baton.RetryIn(0, nil) })
	})
	awaitStats(ctx, t, q, baton.QueueStats{Dead: 1, IdleWorkers: 1})
	equal(t, deadJobs(ctx, t, q)[0].Attempts, 25)
}

func TestPanicsGoexitAndBadPayloadsFailOnlyTheirJob(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.PushMany(ctx, []baton.NewJob{{Payload: 1}, {Payload: 2}, {Payload: "not a number"}}))(t)
	handler := func(_ context.Context, job *baton.Job[int]) error {
		if job.Payload == 2 {
			runtime.Goexit()
		}
		panic("boom")
	}
	async(func() error { return baton.Work(ctx, q, handler, baton.Attempts(1)) })
	awaitStats(ctx, t, q, baton.QueueStats{Dead: 3, IdleWorkers: 1})
	reasons := map[string]string{"1": "panic: boom", "2": "exited its goroutine", "not a number": "cannot decode the payload"}
	for _, job := range deadJobs(ctx, t, q) {
		contains(t, job.LastError, reasons[string(job.Data)])
	}
}

func TestOnlyAPayloadThatIsNotJSONIsDeadLetteredAtOnce(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.SetPolicy(ctx, baton.QueuePolicy{Attempts: 2, Backoff: time.Millisecond}))(t)
	must(q.PushMany(ctx, []baton.NewJob{{Payload: `"newer"`}, {Payload: "{"}}))(t)
	async(func() error { return baton.Work(ctx, q, func(context.Context, *baton.Job[int]) error { return nil }) })
	awaitStats(ctx, t, q, baton.QueueStats{Dead: 2, IdleWorkers: 1})
	for _, job := range deadJobs(ctx, t, q) {
		equal(t, job.Attempts, map[string]int{`"newer"`: 2, "{": 1}[string(job.Data)])
	}
}

func TestThePolicysTimeLimitSignalsTheHandler(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.SetPolicy(ctx, baton.QueuePolicy{TimeLimit: time.Second}))(t)
	must(q.Push(ctx, "job"))(t)
	a := receive(t, startWorker[string](ctx, t, q).attempts)
	receive(t, a.ctx.Done())
	isLost(t, context.Cause(a.ctx), baton.LossTimeLimit)
}

func TestTheWorkersTimeLimitOverridesThePolicy(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.SetPolicy(ctx, baton.QueuePolicy{TimeLimit: time.Hour}))(t)
	must(q.Push(ctx, "job"))(t)
	a := receive(t, startWorker[string](ctx, t, q, baton.TimeLimit(time.Second)).attempts)
	receive(t, a.ctx.Done())
	isLost(t, a.Check(), baton.LossTimeLimit)
}

func TestACancelledJobSignalsItsHandler(t *testing.T) {
	ctx, s := start(t)
	q := s.NewClient(baton.Options{TTL: shortTTL}).Queue("q")
	id := must(q.Push(ctx, "job"))(t).ID
	w := startWorker[string](ctx, t, q)
	a := receive(t, w.attempts)

	equal(t, must(q.Cancel(ctx, id))(t), true)
	receive(t, a.ctx.Done())
	isLost(t, a.Check(), baton.LossJobRemoved)
	a.result <- nil
	is(t, receive(t, w.errors), baton.ErrLost)
}

func TestAWorkerContinuesAfterASessionLoss(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(s.Client.Lock(ctx, "a"))(t)
	must(q.Push(ctx, "job"))(t)
	w := startWorker[string](ctx, t, q)
	first := receive(t, w.attempts)

	revokeSession(t, s, line(t, s, "a")[0].Session)
	first.result <- nil
	is(t, receive(t, w.errors), baton.ErrLost)
	equal(t, receive(t, w.attempts).Attempt, 2)
}

func TestRefusedResultsFailTheJob(t *testing.T) {
	ctx, s := start(t)
	post(t, s, "/v1/guard/add", `{"prefix": "data/", "lock": "a"}`, nil)
	q := s.Client.Queue("q")
	must(q.Push(ctx, "job"))(t)
	a := receive(t, startWorker[string](ctx, t, q, baton.Attempts(1)).attempts)
	a.SetResult("data/k", nil)
	a.result <- nil
	awaitStats(ctx, t, q, baton.QueueStats{Dead: 1, IdleWorkers: 1})
}

func TestResultsThatAreTooLargeForAProxyFailTheJob(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/queue/acknowledge", func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		http.Error(w, "<html>Request Entity Too Large</html>", http.StatusRequestEntityTooLarge)
	})
	q := p.client(t, baton.Options{}).Queue("q")
	must(q.Push(ctx, "job"))(t)
	w := startWorker[string](ctx, t, q, baton.Attempts(1))
	a := receive(t, w.attempts)
	a.SetResult("k", nil)
	a.result <- nil
	is(t, receive(t, w.errors), baton.ErrInvalid)
	awaitStats(ctx, t, q, baton.QueueStats{Dead: 1, IdleWorkers: 1})
}

func TestAHandlerCanCloseItsClientAndIsStillAcknowledged(t *testing.T) {
	ctx, s := start(t)
	c, q := s.NewClient(baton.Options{}), s.Client.Queue("q")
	must(q.PushMany(ctx, []baton.NewJob{{Payload: "close"}, {Payload: "next"}}))(t)
	stopped := async(func() error {
		return baton.Work(ctx, c.Queue("q"), func(context.Context, *textJob) error {
			go c.Close()
			<-c.Closing()
			return nil
		})
	})
	is(t, receive(t, stopped), baton.ErrClosed)
	equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1})
	eventually(t, "the client is closed", func() bool { return errors.Is(errorOf(c.Get(ctx, "k")), baton.ErrClosed) })
}

func TestAStoppingWorkerReturnsUnfinishedJobsWithoutAnAttempt(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.PushMany(ctx, []baton.NewJob{{Payload: "a"}, {Payload: "b"}}))(t)
	w := startWorker[string](ctx, t, q, baton.Concurrency(3), baton.Grace(0))
	finishing, abandoning := receive(t, w.attempts), receive(t, w.attempts)

	w.stop()
	receive(t, finishing.ctx.Done())
	receive(t, abandoning.ctx.Done())
	equal(t, must(q.Stats(ctx))(t).Claimed, 2)
	finishing.result <- nil
	abandoning.result <- abandoning.ctx.Err()
	ok(t, receive(t, w.stopped))
	equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1})

	again := receive(t, startWorker[string](ctx, t, q).attempts)
	equal(t, []any{again.Payload, again.Attempt}, []any{abandoning.Payload, 1})
}

func TestHandlersAreNotSignalledDuringTheGracePeriod(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	must(q.Push(ctx, "job"))(t)
	w := startWorker[string](ctx, t, q, baton.Concurrency(2), baton.Grace(time.Hour))
	a := receive(t, w.attempts)
	awaitStats(ctx, t, q, baton.QueueStats{Claimed: 1, IdleWorkers: 1})

	w.stop()
	awaitStats(ctx, t, q, baton.QueueStats{Claimed: 1})
	ok(t, a.ctx.Err())
	a.result <- nil
	ok(t, receive(t, w.stopped))
	equal(t, must(q.Stats(ctx))(t), baton.QueueStats{})
}

func TestLostResponsesDeliverAndAcknowledgeAJobOnce(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.once("/v1/queue/push", loseResponse)
	p.once("/v1/queue/acknowledge", loseResponse)
	p.once("/v1/queue/next", loseResponse)
	q := p.client(t, baton.Options{}).Queue("q")
	must(q.Push(ctx, "job"))(t)

	w := startWorker[string](ctx, t, q)
	a := receive(t, w.attempts)
	equal(t, a.Attempt, 1)
	// With a result, the acknowledgement is its own call.
	a.SetResult("k", nil)
	a.result <- nil
	awaitStats(ctx, t, q, baton.QueueStats{IdleWorkers: 1})
	equal(t, len(w.errors)+len(w.attempts), 0)
}

func TestStoppingReturnsTheJobOfAnUnansweredPoll(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.once("/v1/queue/next", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		forward.ServeHTTP(httptest.NewRecorder(), r)
		hang(w, r, forward)
	})
	q := p.client(t, baton.Options{}).Queue("q")
	must(q.Push(ctx, "job"))(t)
	w := startWorker[string](ctx, t, q)
	awaitStats(ctx, t, q, baton.QueueStats{Claimed: 1})

	w.stop()
	ok(t, receive(t, w.stopped))
	equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1})
	equal(t, len(w.attempts), 0)
}

func TestAClaimThatNoPollAccountsForIsReturned(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{TTL: shortTTL})
	h, q := must(c.Lock(ctx, "a"))(t), c.Queue("q")
	must(q.Push(ctx, "job"))(t)
	var response struct{ Jobs []any }
	post(t, s, "/v1/queue/next", `{"queue": "q", "client_renews": true, "session": "`+line(t, s, "a")[0].Session+`"}`, &response)
	equal(t, len(response.Jobs), 1)

	awaitStats(ctx, t, q, baton.QueueStats{Available: 1})
	ok(t, h.Check())
}

func TestTheClaimOfASlowPollIsKept(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.once("/v1/queue/next", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		response := httptest.NewRecorder()
		forward.ServeHTTP(response, r)
		// Keepalives list the claim, and are as frequent as renewals.
		for enough := p.count("/v1/session/renew") + 3; p.count("/v1/session/renew") < enough && r.Context().Err() == nil; {
			time.Sleep(10 * time.Millisecond)
		}
		_, _ = response.Body.WriteTo(w)
	})
	q := p.client(t, baton.Options{TTL: shortTTL}).Queue("q")
	must(q.Push(ctx, "job"))(t)
	a := receive(t, startWorker[string](ctx, t, q).attempts)
	equal(t, p.count("/v1/queue/return"), 0)
	a.result <- nil
	awaitStats(ctx, t, q, baton.QueueStats{IdleWorkers: 1})
}

func TestSetPolicyMergesAndReplacePolicyResets(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	policy := baton.QueuePolicy{
		Attempts: 3, Backoff: time.Second, BackoffMax: time.Minute, JitterPercent: new(int),
		TimeLimit: time.Hour, DeadRetention: 24 * time.Hour, Concurrency: 4,
	}
	must(q.SetPolicy(ctx, policy))(t)
	policy.Capacity = 1
	equal(t, must(q.SetPolicy(ctx, baton.QueuePolicy{Capacity: 1}))(t), policy)
	must(q.Push(ctx, "fits"))(t)
	is(t, errorOf(q.Push(ctx, "too many")), baton.ErrQueueFull)
	equal(t, must(q.ReplacePolicy(ctx, baton.QueuePolicy{Attempts: 9}))(t), baton.QueuePolicy{Attempts: 9})
}

func TestInvalidQueueArgumentsAreRejected(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	is(t, errorOf(q.Push(ctx, make(chan int))), baton.ErrInvalid)
	is(t, errorOf(q.Push(ctx, "job", baton.Priority(-1))), baton.ErrInvalid)
	is(t, baton.Work(ctx, q, acknowledge, baton.Concurrency(0)), baton.ErrInvalid)
	is(t, baton.Work(ctx, q, acknowledge, baton.Grace(-1)), baton.ErrInvalid)
	is(t, baton.Work(ctx, s.Client.Queue("a/b"), acknowledge), baton.ErrInvalid)
}
