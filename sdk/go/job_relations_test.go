package baton_test

import (
	"context"
	"testing"

	"baton.example/baton"
)

func TestJobRelations(t *testing.T) {
	run := queueTests(t)
	run("a queue shows its tenants and sets", func(ctx context.Context, t *testing.T, q queueFixture) {
		policy := baton.QueuePolicy{TenantConcurrency: 2}
		equal(t, must(q.SetPolicy(ctx, policy))(t), policy)
		must(q.Push(ctx, "part", baton.Tenant("t"), baton.PartOf("s")))(t)
		waiting := must(q.Push(ctx, "whole", baton.After("s")))(t)
		equal(t, must(q.Tenants(ctx))(t), []baton.TenantInfo{{Tenant: "t", Available: 1}})
		equal(t, must(q.Sets(ctx))(t), []baton.JobSetInfo{{Name: "s", Parts: 1, WaitingJob: waiting.ID, Total: 1}})
	})
	run("listed and claimed jobs have their relations", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "part", baton.Tenant("t"), baton.PartOf("s")))(t)
		must(q.Push(ctx, "whole", baton.After("s")))(t)
		w := startWorker[string](ctx, t, q.Queue)
		for _, want := range [][]string{{"t", "s", ""}, {"u", "s", ""}, {"", "", "s"}} {
			a := receive(t, w.attempts)
			equal(t, []string{a.Tenant, a.PartOf, a.After}, want)
			info := must(q.Job(ctx, a.ID))(t)
			equal(t, []string{info.Tenant, info.PartOf, info.After}, want)
			if a.Payload == "part" {
				ok(t, a.ThenPush(ctx, "", "more", baton.Tenant("u"), baton.PartOf(a.PartOf)))
			}
			a.result <- nil
		}
	})
	run("a push supersedes the dead job with its key", func(ctx context.Context, t *testing.T, q queueFixture) {
		id := must(q.Push(ctx, "old", baton.JobKey("k")))(t).ID
		receive(t, startWorker[string](ctx, t, q.Queue).attempts).result <- baton.Permanent(nil)
		is(t, q.Wait(ctx, id, nil), baton.ErrJobDead)
		must(q.Push(ctx, "new", baton.JobKey("k")))(t)
		equal(t, must(q.Job(ctx, id))(t).Superseded, true)
	})
	run("only force revives a superseded job", func(ctx context.Context, t *testing.T, q queueFixture) {
		id := must(q.Push(ctx, "old", baton.JobKey("k")))(t).ID
		w := startWorker[string](ctx, t, q.Queue)
		receive(t, w.attempts).result <- baton.Permanent(nil)
		is(t, q.Wait(ctx, id, nil), baton.ErrJobDead)
		must(q.Push(ctx, "new", baton.JobKey("k")))(t)
		receive(t, w.attempts).result <- nil
		awaitStats(ctx, t, q.Queue, baton.QueueStats{Dead: 1, IdleWorkers: 1})
		equal(t, []int{must(q.Revive(ctx, id))(t), must(q.ForceRevive(ctx, id))(t)}, []int{0, 1})
	})
}
