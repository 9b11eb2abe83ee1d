package baton_test

import (
	"context"
	"testing"
	"time"

	"baton.example/baton"
)

func TestHungHandlers(t *testing.T) {
	run := queueTests(t)
	soon := baton.HungAfter(10 * time.Millisecond)
	pushOverdue := func(ctx context.Context, t *testing.T, q queueFixture, count int) {
		limit := baton.JobTimeLimit(50 * time.Millisecond)
		must(q.PushMany(ctx, newJobs(count, "hang", limit, baton.JobAttempts(1))))(t)
	}
	run("they free their slots up to the bound", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushOverdue(ctx, t, q, 32)
		must(q.PushMany(ctx, newJobs(16, "healthy")))(t)
		w := startWorker[string](ctx, t, q.Queue, soon, baton.Concurrency(16))
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Dead: 32, Claimed: 16})
		ok(t, q.server.Client.Health(ctx).Err)
		equal(t, len(w.stopped), 0)
	})
	run("the handler of a cancelled job frees its slot", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.PushMany(ctx, newJobs(2, "job")))(t)
		w := startWorker[string](ctx, t, q.server.NewClient(baton.Options{TTL: shortTTL}).Queue(q.name), soon)
		must(q.Cancel(ctx, receive(t, w.attempts).ID))(t)
		receive(t, w.attempts).result <- nil
	})
	run("a late return adds no slot", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushOverdue(ctx, t, q, 1)
		must(q.PushMany(ctx, newJobs(3, "healthy")))(t)
		w := startWorker[string](ctx, t, q.Queue, soon)
		hung, healthy := receive(t, w.attempts), receive(t, w.attempts)
		hung.result <- nil
		healthy.result <- nil
		receive(t, w.attempts)
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Dead: 1, Claimed: 1, Available: 1})
	})
	run("a stop gives up on them", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushOverdue(ctx, t, q, 1)
		w := startWorker[string](ctx, t, q.Queue, soon, baton.Grace(0))
		receive(t, receive(t, w.attempts).ctx.Done())
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Dead: 1, IdleWorkers: 1})
		w.stop()
		ok(t, receive(t, w.stopped))
	})
	run("the worker ends beyond the bound", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushOverdue(ctx, t, q, 33)
		w := startWorker[string](ctx, t, q.Queue, soon, baton.Concurrency(16), baton.Grace(time.Hour))
		err := receive(t, w.stopped)
		is(t, err, baton.ErrBusy)
		contains(t, err.Error(), "33 handlers")
	})
}
