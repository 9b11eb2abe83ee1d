package baton_test

import (
	"context"
	"errors"
	"testing"

	"baton.example/baton"
)

func TestMiddleware(t *testing.T) {
	run := queueTests(t)
	run("push middleware edits the headers of each job", func(ctx context.Context, t *testing.T, q queueFixture) {
		c := q.server.NewClient(baton.Options{PushMiddleware: []baton.PushMiddleware{
			func(_ context.Context, queue string, headers map[string]string) error {
				headers["path"] += queue
				return nil
			},
		}})
		shared := []baton.PushOption{baton.Header("path", "/"), baton.Header("tenant", "a")}
		must(c.Queue(q.name).PushMany(ctx, []baton.NewJob{{Payload: "1", Options: shared}, {Payload: "2", Options: shared}}))(t)
		w := startWorker[string](ctx, t, q.Queue, baton.Concurrency(2))
		for range 2 {
			equal(t, receive(t, w.attempts).Headers(), map[string]string{"path": "/" + q.name, "tenant": "a"})
		}
	})
	run("an error of push middleware aborts the push", func(ctx context.Context, t *testing.T, q queueFixture) {
		refusal := errors.New("no tenant")
		c := q.server.NewClient(baton.Options{PushMiddleware: []baton.PushMiddleware{
			func(context.Context, string, map[string]string) error { return refusal },
		}})
		is(t, errorOf(c.Queue(q.name).Push(ctx, "job")), refusal)
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{})
	})
	run("a header must be UTF-8", func(ctx context.Context, t *testing.T, q queueFixture) {
		is(t, errorOf(q.Push(ctx, "job", baton.Header("name", "\xff"))), baton.ErrInvalid)
	})
	run("handler middleware runs in order before decoding", func(ctx context.Context, t *testing.T, q queueFixture) {
		appendDigit := func(digit byte) baton.Middleware {
			return func(next baton.Handler) baton.Handler {
				return func(ctx context.Context, job *baton.Job[[]byte]) error {
					job.Payload = append(job.Payload, digit)
					return next(ctx, job)
				}
			}
		}
		must(q.Push(ctx, 1))(t)
		w := startWorker[int](ctx, t, q.Queue, baton.Use(appendDigit('2'), appendDigit('3')), baton.Use(appendDigit('4')))
		equal(t, receive(t, w.attempts).Payload, 1234)
	})
}

func TestAConstructedJobTakesHeadersAndIsComparable(t *testing.T) {
	raw := &baton.Job[[]byte]{}
	raw.Headers()["tenant"] = "a"
	ok(t, baton.NewHandler(func(_ context.Context, job *textJob) error {
		equal(t, map[textJob]string{*job: job.Headers()["tenant"]}[*job], "a")
		return nil
	})(t.Context(), raw))
}
