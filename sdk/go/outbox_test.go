package baton_test

import (
	"context"
	"net/http"
	"testing"

	"baton.example/baton"
)

func TestCombinedAcknowledgements(t *testing.T) {
	run := queueTests(t)
	// busyWorker returns a worker that runs the first of two jobs.
	busyWorker := func(ctx context.Context, t *testing.T, q queueFixture) (*proxy, *testWorker[int], attempt[int]) {
		must(q.PushMany(ctx, []baton.NewJob{{Payload: 1}, {Payload: 2}}))(t)
		p := newProxy(t, q.server)
		w := startWorker[int](ctx, t, p.client(t, baton.Options{}).Queue(q.name))
		return p, w, receive(t, w.attempts)
	}
	run("the next claim acknowledges even if its response is lost", func(ctx context.Context, t *testing.T, q queueFixture) {
		p, w, first := busyWorker(ctx, t, q)
		p.once("/v1/queue/next", loseResponse)
		first.result <- nil
		equal(t, receive(t, w.attempts).Payload, 2)
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Claimed: 1})
		equal(t, p.count("/v1/queue/acknowledge")+len(w.errors), 0)
	})
	run("a shed claim does not block the acknowledgement", func(ctx context.Context, t *testing.T, q queueFixture) {
		p, _, first := busyWorker(ctx, t, q)
		p.set("/v1/queue/next", func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			respond(429, `{"code": 8, "message": "too many requests", "reason": "OVERLOADED"}`)(w, r)
		})
		first.result <- nil
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Available: 1})
	})
	run("a lost claim is reported", func(ctx context.Context, t *testing.T, q queueFixture) {
		_, w, first := busyWorker(ctx, t, q)
		must(q.Cancel(ctx, first.ID))(t)
		first.result <- nil
		is(t, receive(t, w.errors), baton.ErrLost)
	})
	run("a stop during the call returns the claimed job", func(ctx context.Context, t *testing.T, q queueFixture) {
		p, w, first := busyWorker(ctx, t, q)
		p.once("/v1/queue/next", func(out http.ResponseWriter, r *http.Request, forward http.Handler) {
			w.stop()
			forward.ServeHTTP(out, r)
		})
		first.result <- nil
		ok(t, receive(t, w.stopped))
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1})
		equal(t, len(w.attempts)+len(w.errors), 0)
	})
	run("a long poll does not block an acknowledgement", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, 1))(t)
		p := newProxy(t, q.server)
		a := receive(t, startWorker[int](ctx, t, p.client(t, baton.Options{}).Queue(q.name), baton.Concurrency(2)).attempts)
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Claimed: 1, IdleWorkers: 1})
		a.result <- nil
		eventually(t, "the acknowledgement is sent separately", func() bool { return p.count("/v1/queue/acknowledge") > 0 })
	})
}
