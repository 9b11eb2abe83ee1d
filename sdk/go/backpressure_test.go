package baton_test

import (
	"context"
	"testing"
	"time"

	"baton.example/baton"
)

// blockedJob is a job with one attempt, whose follow-ups a full queue has just refused.
type blockedJob struct {
	*testWorker[string]
	id     string
	full   *baton.Queue
	proxy  *proxy
	client *baton.Client
}

func blockJob(ctx context.Context, t *testing.T, q queueFixture, target string) blockedJob {
	b := blockedJob{full: q.server.Client.Queue(target), proxy: newProxy(t, q.server)}
	b.id = must(q.Push(ctx, "job", baton.JobAttempts(1)))(t).ID
	must(b.full.Push(ctx, "filler", baton.Delay(time.Hour)))(t)
	must(b.full.SetPolicy(ctx, baton.QueuePolicy{Capacity: 2}))(t)
	b.client = b.proxy.client(t, baton.Options{})
	b.testWorker = startWorker[string](ctx, t, b.client.Queue(q.name), baton.Concurrency(2), baton.Grace(0))
	a := receive(t, b.attempts)
	// A single follow-up would take the place of the job in its own queue.
	for range 2 {
		ok(t, a.ThenPush(ctx, target, "next"))
	}
	a.result <- nil
	is(t, receive(t, b.errors), baton.ErrQueueFull)
	return b
}

func TestBackpressure(t *testing.T) {
	run := queueTests(t)
	run("a job waits for room and is reported once", func(ctx context.Context, t *testing.T, q queueFixture) {
		b := blockJob(ctx, t, q, q.name+"-full")
		eventually(t, "the worker has retried", func() bool { return b.proxy.count("/v1/queue/acknowledge") >= 3 })
		must(b.full.Purge(ctx, baton.JobDelayed))(t)
		awaitStats(ctx, t, b.full, baton.QueueStats{Available: 2})
		equal(t, len(b.errors), 0)
	})
	run("other acknowledgements do not wait", func(ctx context.Context, t *testing.T, q queueFixture) {
		b := blockJob(ctx, t, q, q.name+"-full")
		must(q.Push(ctx, "other"))(t)
		receive(t, b.attempts).result <- nil
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Claimed: 1, IdleWorkers: 1})
	})
	run("a cancellation ends the wait", func(ctx context.Context, t *testing.T, q queueFixture) {
		b := blockJob(ctx, t, q, q.name+"-full")
		must(q.Cancel(ctx, b.id))(t)
		is(t, receive(t, b.errors), baton.ErrLost)
	})
	run("a stop returns the job without using an attempt", func(ctx context.Context, t *testing.T, q queueFixture) {
		b := blockJob(ctx, t, q, q.name+"-full")
		ok(t, q.Pause(ctx))
		b.stop()
		ok(t, receive(t, b.stopped))
		job := must(q.Job(ctx, b.id))(t)
		equal(t, []any{job.State, job.Attempt}, []any{baton.JobAvailable, 0})
	})
	run("a lost session returns the job", func(ctx context.Context, t *testing.T, q queueFixture) {
		b := blockJob(ctx, t, q, q.name+"-full")
		ok(t, b.client.LoseSession(ctx))
		equal(t, receive(t, b.attempts).Attempt, 1)
	})
	run("a worker that serves the full queue postpones the job", func(ctx context.Context, t *testing.T, q queueFixture) {
		equal(t, receive(t, blockJob(ctx, t, q, q.name).attempts).Attempt, 1)
	})
}
