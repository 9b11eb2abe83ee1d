package baton_test

import (
	"context"
	"errors"
	"testing"

	"baton.example/baton"
)

func TestWorkQueues(t *testing.T) {
	run := queueTests(t)
	run("each queue has its own handler and policy", func(ctx context.Context, t *testing.T, q queueFixture) {
		c, numbers, got := q.server.Client, q.name+"-numbers", make(chan []any)
		must(q.SetPolicy(ctx, baton.QueuePolicy{Attempts: 3}))(t)
		working, stop := context.WithCancel(ctx)
		defer stop()
		stopped := async(func() error {
			return c.WorkQueues(working, []baton.Route{
				{Queue: q.name, Handler: baton.NewHandler(func(_ context.Context, job *textJob) error {
					got <- []any{job.Queue, job.Payload, job.MaxAttempts}
					return job.ThenPush(ctx, numbers, 7)
				})},
				{Queue: numbers, Handler: baton.NewHandler(func(_ context.Context, job *baton.Job[int]) error {
					got <- []any{job.Queue, job.Payload, job.MaxAttempts}
					return nil
				})},
			})
		})
		must(q.Push(ctx, "text"))(t)
		equal(t, receive(t, got), []any{q.name, "text", 3})
		equal(t, receive(t, got), []any{numbers, 7, 25})
		stop()
		ok(t, receive(t, stopped))
	})
	run("the weights decide, within one budget", func(ctx context.Context, t *testing.T, q queueFixture) {
		c, light, started := q.server.Client, q.name+"-light", make(chan string, 10)
		must(q.PushMany(ctx, make([]baton.NewJob, 5)))(t)
		must(c.Queue(light).PushMany(ctx, make([]baton.NewJob, 5)))(t)
		block := func(_ context.Context, job *baton.Job[[]byte]) error {
			started <- job.Queue
			<-ctx.Done()
			return errors.New("the test has ended")
		}
		routes := []baton.Route{{Queue: light, Handler: block}, {Queue: q.name, Weight: 1 << 30, Handler: block}}
		async(func() error { return c.WorkQueues(ctx, routes, baton.Concurrency(6)) })
		counts := map[string]int{}
		for range 6 {
			counts[receive(t, started)]++
		}
		equal(t, counts, map[string]int{q.name: 5, light: 1})
		equal(t, must(c.Queue(light).Stats(ctx))(t).Claimed, 1)
	})
	run("invalid routes are rejected", func(ctx context.Context, t *testing.T, q queueFixture) {
		handler := baton.NewHandler(acknowledge)
		valid := baton.Route{Queue: q.name, Handler: handler}
		for _, routes := range [][]baton.Route{
			nil, {valid, valid}, {{Queue: "a"}}, {{Queue: "a", Weight: -1, Handler: handler}}, {valid, {Queue: "a/b", Handler: handler}},
		} {
			is(t, q.server.Client.WorkQueues(ctx, routes), baton.ErrInvalid)
		}
	})
}
