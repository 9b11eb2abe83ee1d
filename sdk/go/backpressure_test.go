package baton_test

import (
	"context"
	"testing"
	"time"

	"baton.example/baton"
)

// overfill runs a job that has one attempt, and two follow-ups for a queue with room for one.
func overfill(ctx context.Context, t *testing.T, q queueFixture) (full *baton.Queue) {
	full = q.server.Client.Queue(q.name + "-full")
	must(full.SetPolicy(ctx, baton.QueuePolicy{Capacity: 1}))(t)
	must(full.Push(ctx, "filler", baton.Delay(time.Hour)))(t)
	must(q.Push(ctx, "job", baton.JobAttempts(1)))(t)
	a := receive(t, startWorker[string](ctx, t, q.Queue).attempts)
	for range 2 {
		ok(t, a.ThenPush(ctx, q.name+"-full", "next"))
	}
	a.result <- nil
	return full
}

func TestBackpressure(t *testing.T) {
	run := queueTests(t)
	run("a follow-up exceeds the capacity", func(ctx context.Context, t *testing.T, q queueFixture) {
		full := overfill(ctx, t, q)
		awaitStats(ctx, t, full, baton.QueueStats{Available: 2, Delayed: 1})
	})
	run("Info names the overfilled queue", func(ctx context.Context, t *testing.T, q queueFixture) {
		overfill(ctx, t, q)
		eventually(t, "the queue is held back", func() bool {
			return must(q.Info(ctx))(t).HeldBackBy == q.name+"-full"
		})
	})
}
