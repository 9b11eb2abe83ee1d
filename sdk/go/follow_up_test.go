package baton_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"baton.example/baton"
)

func TestFollowUps(t *testing.T) {
	run := queueTests(t)
	run("only the acknowledged attempt pushes, once", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.SetPolicy(ctx, baton.QueuePolicy{CompletedRetention: time.Hour}))(t)
		id, next, p := must(q.Push(ctx, "job"))(t).ID, q.name+"-next", newProxy(t, q.server)
		p.once("/v1/queue/acknowledge", loseResponse)
		w := startWorker[string](ctx, t, p.client(t, baton.Options{}).Queue(q.name))
		for _, result := range []error{baton.RetryIn(0, errors.New("boom")), nil} {
			a := receive(t, w.attempts)
			buffer := []byte{byte(a.Attempt)}
			ok(t, a.ThenPush(ctx, next, buffer))
			clear(buffer)
			a.result <- result
		}
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Completed: 1, IdleWorkers: 1})
		jobs := listJobs(ctx, t, q.server.Client.Queue(next), baton.JobFilter{})
		equal(t, len(jobs), 1)
		equal(t, jobs[0].Payload, []byte{2})
		equal(t, must(q.Job(ctx, id))(t).FollowUps, []baton.JobRef{{Queue: next, ID: jobs[0].ID}})
	})
	run("a follow-up inherits only the trace headers", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job", baton.Header("traceparent", "p"), baton.Header("tracestate", "s"), baton.Header("baggage", "b"), baton.Header("x", "y")))(t)
		w := startWorker[string](ctx, t, q.Queue)
		a := receive(t, w.attempts)
		ok(t, a.ThenPush(ctx, "", "same trace", baton.Priority(0)))
		ok(t, a.ThenPush(ctx, "", "own trace", baton.Header("traceparent", "own")))
		a.result <- nil
		a = receive(t, w.attempts)
		equal(t, a.Headers(), map[string]string{"traceparent": "p", "tracestate": "s", "baggage": "b"})
		a.result <- nil
		equal(t, receive(t, w.attempts).Headers(), map[string]string{"traceparent": "own", "baggage": "b"})
	})
	run("a refused follow-up fails the attempt", func(ctx context.Context, t *testing.T, q queueFixture) {
		id := must(q.Push(ctx, "job"))(t).ID
		w := startWorker[string](ctx, t, q.Queue, baton.Attempts(1))
		a := receive(t, w.attempts)
		ok(t, a.ThenPush(ctx, "bad/name", "next"))
		a.result <- nil
		is(t, receive(t, w.errors), baton.ErrInvalid)
		is(t, q.Wait(ctx, id, nil), baton.ErrJobDead)
	})
	run("the call that exceeds a limit is refused", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job"))(t)
		a, next := receive(t, startWorker[string](ctx, t, q.Queue).attempts), q.name+"-next"
		is(t, a.ThenPush(ctx, next, make([]byte, 1<<20)), baton.ErrInvalid)
		for range 1000 {
			ok(t, a.ThenPush(ctx, next, make([]byte, 850)))
		}
		is(t, a.ThenPush(ctx, next, ""), baton.ErrInvalid)
		a.result <- nil
		awaitStats(ctx, t, q.server.Client.Queue(next), baton.QueueStats{Available: 1000})
	})
}
