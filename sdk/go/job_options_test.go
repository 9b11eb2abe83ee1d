package baton_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/batontest"
)

// queueTests runs subtests that share a server. Each has its own queue, whose name is also a prefix for further queues.
func queueTests(t *testing.T) func(claim string, test func(context.Context, *testing.T, queueFixture)) {
	_, s := start(t)
	s.Client.Patient()
	return func(claim string, test func(context.Context, *testing.T, queueFixture)) {
		t.Run(claim, func(t *testing.T) {
			name := strings.ReplaceAll(t.Name(), "/", "-")
			test(testContext(t), t, queueFixture{s.Client.Queue(name), name, s})
		})
	}
}

type queueFixture struct {
	*baton.Queue
	name   string
	server *batontest.Server
}

func TestJobOptions(t *testing.T) {
	run := queueTests(t)
	run("Postpone uses no attempt", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job"))(t)
		w := startWorker[string](ctx, t, q.Queue, baton.Attempts(1))
		receive(t, w.attempts).result <- baton.Postpone(0)
		again := receive(t, w.attempts)
		equal(t, again.Attempt, 1)
		again.result <- baton.Postpone(time.Hour)
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Delayed: 1, IdleWorkers: 1})
		equal(t, len(w.errors), 0)
	})
	run("JobAttempts overrides the worker", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job", baton.JobAttempts(2)))(t)
		w := startWorker[string](ctx, t, q.Queue, baton.Attempts(1))
		for range 2 {
			a := receive(t, w.attempts)
			equal(t, a.MaxAttempts, 2)
			a.result <- baton.RetryIn(0, errors.New("boom"))
		}
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Dead: 1, IdleWorkers: 1})
	})
	for _, c := range []struct{ policy, worker, want int }{{0, 0, 25}, {baton.UnlimitedAttempts, 0, 0}, {2, 0, 2}, {2, 3, 3}} {
		run(fmt.Sprint("a job has the limit that applies ", c), func(ctx context.Context, t *testing.T, q queueFixture) {
			equal(t, must(q.ReplacePolicy(ctx, baton.QueuePolicy{Attempts: c.policy}))(t).Attempts, c.policy)
			must(q.Push(ctx, "job"))(t)
			var options []baton.WorkOption
			if c.worker != 0 {
				options = append(options, baton.Attempts(c.worker))
			}
			equal(t, receive(t, startWorker[string](ctx, t, q.Queue, options...).attempts).MaxAttempts, c.want)
		})
	}
	run("RunNow ends the delay of only the given jobs", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushed := must(q.PushMany(ctx, newJobs(2, "job", baton.Delay(time.Hour))))(t)
		equal(t, must(q.RunNow(ctx, pushed[0].ID))(t), 1)
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1, Delayed: 1})
	})
	run("a schedule runs its last missed tick by default", func(ctx context.Context, t *testing.T, q queueFixture) {
		equal(t, must(q.SetSchedule(ctx, baton.Schedule{Name: "s", Cron: "@yearly"}))(t).Missed, baton.MissedLast)
	})
	run("a schedule keeps the options of its jobs", func(ctx context.Context, t *testing.T, q queueFixture) {
		schedule := baton.Schedule{Name: "s", Cron: "@yearly", Missed: baton.MissedSkip, Tenant: "t", Key: "k", Attempts: 3}
		s := must(q.SetSchedule(ctx, schedule))(t)
		equal(t, []any{s.Missed, s.Tenant, s.Key, s.Attempts}, []any{baton.MissedSkip, "t", "k", 3})
	})
	run("JobTimeLimit overrides the worker", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job", baton.JobTimeLimit(time.Second)))(t)
		a := receive(t, startWorker[string](ctx, t, q.Queue, baton.TimeLimit(time.Hour)).attempts)
		receive(t, a.ctx.Done())
		isLost(t, a.Check(), baton.LossTimeLimit)
	})
	run("StartAt delays only until a future time", func(ctx context.Context, t *testing.T, q queueFixture) {
		for _, at := range []time.Time{time.Now().Add(time.Hour), time.Unix(-1, 0), {}} {
			must(q.Push(ctx, "job", baton.StartAt(at)))(t)
		}
		startWorker[string](ctx, t, q.Queue, baton.Concurrency(3))
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Delayed: 1, Claimed: 2, IdleWorkers: 1})
	})
	run("a scheduled job knows its tick", func(ctx context.Context, t *testing.T, q queueFixture) {
		status := must(q.SetSchedule(ctx, baton.Schedule{Name: "s", Cron: "* * * * * *", Missed: baton.MissedAll}))(t)
		tick := receive(t, startWorker[string](ctx, t, q.Queue).attempts).EnqueuedAt
		equal(t, tick.Nanosecond() == 0 && tick.Sub(status.NextRun).Abs() < patience, true)
		must(q.DeleteSchedule(ctx, "s"))(t)
	})
	run("Info reports the policy and a pause", func(ctx context.Context, t *testing.T, q queueFixture) {
		policy := baton.QueuePolicy{CompletedRetention: time.Hour, RateLimit: 5, RatePeriod: time.Minute}
		must(q.SetPolicy(ctx, policy))(t)
		ok(t, q.Pause(ctx))
		equal(t, must(q.Info(ctx))(t), baton.QueueInfo{Policy: policy, Paused: true})
		ok(t, q.Resume(ctx))
		equal(t, must(q.Info(ctx))(t).Paused, false)
	})
	run("Purge deletes only the given states", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "now"))(t)
		must(q.Push(ctx, "later", baton.Delay(time.Hour)))(t)
		is(t, errorOf(q.Purge(ctx, "")), baton.ErrInvalid)
		equal(t, must(q.Purge(ctx, baton.JobDelayed))(t), 1)
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1})
		equal(t, must(q.Purge(ctx))(t), 1)
	})
	run("negative limits are rejected", func(ctx context.Context, t *testing.T, q queueFixture) {
		contains(t, details(t, errorOf(q.Push(ctx, "job", baton.JobAttempts(-1)))).Message, "JobAttempts is -1")
		contains(t, details(t, errorOf(q.Push(ctx, "job", baton.JobTimeLimit(-time.Second)))).Message, "JobTimeLimit is -1s")
	})
}

func TestDeduplicationModes(t *testing.T) {
	run := queueTests(t)
	run("Replace updates a waiting job", func(ctx context.Context, t *testing.T, q queueFixture) {
		first := must(q.Push(ctx, "old", baton.JobKey("k")))(t)
		second := must(q.Push(ctx, "new", baton.JobKey("k"), baton.OnDuplicate(baton.DuplicateReplace)))(t)
		equal(t, second, baton.Pushed{ID: first.ID, Existed: true})
		equal(t, receive(t, startWorker[string](ctx, t, q.Queue).attempts).Payload, "new")
	})
	run("RunAfter follows a running job", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "old", baton.JobKey("k")))(t)
		w := startWorker[string](ctx, t, q.Queue)
		running := receive(t, w.attempts)
		equal(t, must(q.Push(ctx, "skipped", baton.JobKey("k"), baton.OnDuplicate(baton.DuplicateSkip)))(t).Existed, true)
		equal(t, must(q.Push(ctx, "new", baton.JobKey("k"), baton.OnDuplicate(baton.DuplicateRunAfter)))(t).Existed, false)
		running.result <- nil
		equal(t, receive(t, w.attempts).Payload, "new")
	})
	run("an unknown mode is rejected", func(ctx context.Context, t *testing.T, q queueFixture) {
		is(t, errorOf(q.Push(ctx, "job", baton.JobKey("k"), baton.OnDuplicate("merge"))), baton.ErrInvalid)
	})
}

func TestDecoding(t *testing.T) {
	decode := func(payload string) (text string, values []string, errs []error) {
		raw := &baton.Job[[]byte]{Payload: []byte(payload)}
		asText := baton.NewHandler(func(_ context.Context, job *textJob) error {
			text = job.Payload
			return nil
		})
		asJSON := baton.NewHandler(func(_ context.Context, job *baton.Job[[]string]) error {
			values = job.Payload
			return nil
		})
		errs = []error{asText(t.Context(), raw), asJSON(t.Context(), raw)}
		return text, values, errs
	}
	t.Run("a byte order mark is dropped", func(t *testing.T) {
		text, values, errs := decode("\ufeff[\"a\"]")
		equal(t, []any{text, values, errs}, []any{`["a"]`, []string{"a"}, []error{nil, nil}})
	})
	t.Run("invalid UTF-8 is an error", func(t *testing.T) {
		_, _, errs := decode("[\"Zo\xeb\"]")
		for _, err := range errs {
			is(t, err, baton.ErrInvalid)
		}
	})
}
