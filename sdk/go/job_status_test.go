package baton_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"baton.example/baton"
)

func listJobs(ctx context.Context, t *testing.T, q *baton.Queue, filter baton.JobFilter) (jobs []baton.JobInfo) {
	for job, err := range q.Jobs(ctx, filter) {
		ok(t, err)
		jobs = append(jobs, job)
	}
	return jobs
}

func TestJobStatus(t *testing.T) {
	run := queueTests(t)
	run("Wait decodes the output of the successful attempt", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.SetPolicy(ctx, baton.QueuePolicy{CompletedRetention: time.Hour}))(t)
		id := must(q.Push(ctx, "job"))(t).ID
		var output []int
		waited := async(func() error { return q.Wait(ctx, id, &output) })
		w := startWorker[string](ctx, t, q.Queue)
		receive(t, w.attempts).result <- baton.RetryIn(0, errors.New("boom"))
		a := receive(t, w.attempts)
		ok(t, a.SetOutput([]int{4, 2}))
		is(t, a.SetOutput(strings.Repeat("x", 64<<10+1)), baton.ErrInvalid)
		a.result <- nil
		ok(t, receive(t, waited))
		equal(t, output, []int{4, 2})
		is(t, a.SetOutput("late"), baton.ErrLost)

		info := must(q.Job(ctx, id))(t)
		equal(t, []any{info.State, info.Attempt, info.FinishedAt.IsZero(), len(info.Failures)}, []any{baton.JobCompleted, 2, false, 1})
		equal(t, info.Failures[0].Error, "boom")
	})
	run("Wait has distinct errors", func(ctx context.Context, t *testing.T, q queueFixture) {
		id := must(q.Push(ctx, "job"))(t).ID
		short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		is(t, q.Wait(short, id, nil), baton.ErrBusy)

		receive(t, startWorker[string](ctx, t, q.Queue).attempts).result <- baton.Permanent(errors.New("boom"))
		err := q.Wait(ctx, id, nil)
		is(t, err, baton.ErrJobDead)
		contains(t, err.Error(), "boom")

		must(q.Cancel(ctx, id))(t)
		err = q.Wait(ctx, id, nil)
		is(t, err, baton.ErrNotFound)
		contains(t, err.Error(), "CompletedRetention")
	})
	run("progress is coalesced to the latest value", func(ctx context.Context, t *testing.T, q queueFixture) {
		id, p := must(q.Push(ctx, "job"))(t).ID, newProxy(t, q.server)
		a := receive(t, startWorker[string](ctx, t, p.client(t, baton.Options{}).Queue(q.name)).attempts)
		for percent := range 1000 {
			a.ReportProgress(percent, "rendering")
		}
		a.ReportProgress(101, "done \xff")
		eventually(t, "the last value is stored", func() bool {
			return must(q.Job(ctx, id))(t).Progress == baton.JobProgress{Percent: 100, Message: "done ?"}
		})
		equal(t, p.count("/v1/queue/progress") < 100, true)
	})
	run("Jobs reads every page", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.PushMany(ctx, make([]baton.NewJob, 101)))(t)
		equal(t, len(listJobs(ctx, t, q.Queue, baton.JobFilter{})), 101)
	})
	run("Jobs filters by error", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.PushMany(ctx, []baton.NewJob{{Payload: "timeout"}, {Payload: "refused"}}))(t)
		w := startWorker[string](ctx, t, q.Queue)
		for range 2 {
			a := receive(t, w.attempts)
			a.result <- baton.Permanent(errors.New(a.Payload))
		}
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Dead: 2, IdleWorkers: 1})
		jobs := listJobs(ctx, t, q.Queue, baton.JobFilter{State: baton.JobDead, Error: "REFUSED"})
		equal(t, len(jobs), 1)
		equal(t, string(jobs[0].Payload), "refused")
	})
}
