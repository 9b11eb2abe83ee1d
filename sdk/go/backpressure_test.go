package baton_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"baton.example/baton"
)

// overfill runs a job that has one attempt, and a follow-up for a full queue.
func overfill(
	ctx context.Context, t *testing.T, q queueFixture, c *baton.Client,
) (w *testWorker[string], full *baton.Queue) {
	full = q.server.Client.Queue(q.name + "-full")
	must(full.SetPolicy(ctx, baton.QueuePolicy{Capacity: 1}))(t)
	must(full.Push(ctx, "filler", baton.Delay(time.Hour)))(t)
	must(q.Push(ctx, "job", baton.JobAttempts(1)))(t)
	w = startWorker[string](ctx, t, c.Queue(q.name))
	a := receive(t, w.attempts)
	ok(t, a.ThenPush(ctx, q.name+"-full", "next"))
	a.result <- nil
	return w, full
}

func TestBackpressure(t *testing.T) {
	run := queueTests(t)
	run("a follow-up exceeds the capacity", func(ctx context.Context, t *testing.T, q queueFixture) {
		_, full := overfill(ctx, t, q, q.server.Client)
		awaitStats(ctx, t, full, baton.QueueStats{Available: 1, Delayed: 1})
	})
	run("Info names the overfilled queue", func(ctx context.Context, t *testing.T, q queueFixture) {
		overfill(ctx, t, q, q.server.Client)
		eventually(t, "the queue is held back", func() bool {
			return must(q.Info(ctx))(t).HeldBackBy == q.name+"-full"
		})
	})
}

func TestBackpressureOfAnOlderCluster(t *testing.T) {
	run := queueTests(t)
	run("a refused job is returned with a delay", func(ctx context.Context, t *testing.T, q queueFixture) {
		p, delayed := proxyWithout(t, q.server, "job-pipelines"), make(chan bool, 1)
		p.once("/v1/queue/return", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			delayed <- bodyContains(r, `"delay_ms":1000,`)
			pass(w, r, forward)
		})
		overfill(ctx, t, q, p.client(t, baton.Options{}))
		equal(t, receive(t, delayed), true)
	})
	run("a refused job keeps its only attempt", func(ctx context.Context, t *testing.T, q queueFixture) {
		w, _ := overfill(ctx, t, q, proxyWithout(t, q.server, "job-pipelines").client(t, baton.Options{}))
		is(t, receive(t, w.errors), baton.ErrQueueFull)
		equal(t, receive(t, w.attempts).Attempt, 1)
	})
	run("a refused return does not fail the job", func(ctx context.Context, t *testing.T, q queueFixture) {
		p := proxyWithout(t, q.server, "job-pipelines")
		p.set("/v1/queue/return", func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			respond(http.StatusBadRequest, `{"code": 3, "message": "no", "reason": "INVALID_ARGUMENT"}`)(w, r)
		})
		w, _ := overfill(ctx, t, q, p.client(t, baton.Options{}))
		is(t, receive(t, w.errors), baton.ErrQueueFull)
		is(t, receive(t, w.errors), baton.ErrInvalid)
		w.stop()
		ok(t, receive(t, w.stopped))
		equal(t, p.count("/v1/queue/fail"), 0)
	})
}
