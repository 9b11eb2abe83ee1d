package baton_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"baton.example/baton"
)

func newJobs(count int, payload string, options ...baton.PushOption) []baton.NewJob {
	return slices.Repeat([]baton.NewJob{{Payload: payload, Options: options}}, count)
}

func listIDs(ctx context.Context, t *testing.T, q queueFixture, f baton.JobFilter) (ids []string) {
	for job, err := range q.Jobs(ctx, f) {
		ok(t, err)
		ids = append(ids, job.ID)
	}
	return ids
}

func TestPushBatch(t *testing.T) {
	run := queueTests(t)
	parts, then := newJobs(2, "part"), newJobs(1, "whole")
	run("the waiting jobs run after the parts", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.PushBatch(ctx, parts, newJobs(1, "whole", baton.Priority(0))))(t)
		w := startWorker[string](ctx, t, q.Queue)
		for _, want := range []string{"part", "part", "whole"} {
			a := receive(t, w.attempts)
			equal(t, a.Payload, want)
			a.result <- nil
		}
	})
	run("the result names the set and each job", func(ctx context.Context, t *testing.T, q queueFixture) {
		batch := must(q.PushBatch(ctx, parts, then))(t)
		part, whole := must(q.Job(ctx, batch.Parts[1].ID))(t), must(q.Job(ctx, batch.Then[0].ID))(t)
		equal(t, []any{len(batch.Set), part.PartOf, whole.After}, []any{32, batch.Set, batch.Set})
	})
	run("there may be no parts", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.PushBatch(ctx, nil, then))(t)
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1})
	})
	run("a large batch sends its waiting job last", func(ctx context.Context, t *testing.T, q queueFixture) {
		p, waits := newProxy(t, q.server), make(chan bool, 10)
		p.set("/v1/queue/push-all", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			waits <- bodyContains(r, `"after"`)
			pass(w, r, forward)
		})
		large := newJobs(3, strings.Repeat("x", 600_000))
		must(p.client(t, baton.Options{}).Patient().Queue(q.name).PushBatch(ctx, large, then))(t)
		equal(t, []bool{receive(t, waits), receive(t, waits), receive(t, waits)}, []bool{false, false, true})
	})
	run("a partly pushed batch can be purged", func(ctx context.Context, t *testing.T, q queueFixture) {
		invalid := newJobs(1, "whole", baton.Priority(-1))
		batch, err := q.PushBatch(ctx, newJobs(3, strings.Repeat("x", 600_000)), invalid)
		is(t, err, baton.ErrInvalid)
		equal(t, must(q.PurgeSet(ctx, batch.Set))(t), 2)
	})
	keyedParts, keyedThen := newJobs(1, "part", baton.JobKey("p")), newJobs(1, "whole", baton.JobKey("w"))
	run("a repeated batch with keys adds nothing", func(ctx context.Context, t *testing.T, q queueFixture) {
		for range 2 {
			must(q.PushBatch(ctx, keyedParts, keyedThen))(t)
		}
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1, Blocked: 1})
	})
	run("a repeated batch reruns nothing within UniqueFor", func(ctx context.Context, t *testing.T, q queueFixture) {
		equal(t, must(q.SetPolicy(ctx, baton.QueuePolicy{UniqueFor: time.Hour}))(t).UniqueFor, time.Hour)
		batch := must(q.PushBatch(ctx, keyedParts, keyedThen))(t)
		async(func() error { return baton.Work(ctx, q.Queue, acknowledge) })
		ok(t, q.Wait(ctx, batch.Then[0].ID, nil))
		again := must(q.PushBatch(ctx, keyedParts, keyedThen))(t)
		equal(t, again.Parts[0].Existed && again.Then[0].Existed, true)
	})
	run("a job that allows dead parts gets the outcome", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.PushBatch(ctx, parts, newJobs(1, "whole", baton.AllowDeadParts())))(t)
		w := startWorker[string](ctx, t, q.Queue)
		for _, result := range []error{nil, baton.Permanent(nil)} {
			part := receive(t, w.attempts)
			equal(t, part.Batch, nil)
			part.result <- result
		}
		equal(t, receive(t, w.attempts).Batch, &baton.BatchOutcome{Total: 2, Finished: 1, Dead: 1})
	})
	run("a waiting job shows the progress of its parts", func(ctx context.Context, t *testing.T, q queueFixture) {
		batch := must(q.PushBatch(ctx, parts, then))(t)
		must(q.Cancel(ctx, batch.Parts[0].ID))(t)
		equal(t, must(q.Job(ctx, batch.Then[0].ID))(t).Batch, &baton.BatchOutcome{Total: 2, Finished: 1})
	})
	run("only a waiting job's key names the set", func(ctx context.Context, t *testing.T, q queueFixture) {
		equal(t, must(q.PushBatch(ctx, keyedParts, keyedThen))(t).Set, "w")
		equal(t, must(q.PushBatch(ctx, newJobs(1, "part", baton.JobKey("k")), then))(t).Set == "k", false)
	})
	run("an invalid batch is refused", func(ctx context.Context, t *testing.T, q queueFixture) {
		is(t, errorOf(q.PushBatch(ctx, parts, nil)), baton.ErrInvalid)
		is(t, errorOf(q.PushBatch(ctx, newJobs(1, "part", baton.PartOf("s")), then)), baton.ErrInvalid)
		is(t, errorOf(q.PushBatch(ctx, parts, newJobs(1, "whole", baton.After("s")))), baton.ErrInvalid)
	})
	run("a handler pushes a batch", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job"))(t)
		w := startWorker[string](ctx, t, q.Queue)
		a := receive(t, w.attempts)
		set := must(a.ThenPushBatch(ctx, "", parts, then))(t)
		for _, want := range [][]string{{set, ""}, {set, ""}, {"", set}} {
			a.result <- nil
			a = receive(t, w.attempts)
			equal(t, []string{a.PartOf, a.After}, want)
		}
	})
	run("a refused batch adds no follow-up", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.Push(ctx, "job"))(t)
		a := receive(t, startWorker[string](ctx, t, q.Queue).attempts)
		is(t, errorOf(a.ThenPushBatch(ctx, "", newJobs(1000, "part"), then)), baton.ErrInvalid)
		a.result <- nil
		awaitStats(ctx, t, q.Queue, baton.QueueStats{IdleWorkers: 1})
	})
}

func TestJobFilters(t *testing.T) {
	run := queueTests(t)
	pushTwo := func(ctx context.Context, t *testing.T, q queueFixture) baton.PushedBatch {
		must(q.PushBatch(ctx, newJobs(1, "part", baton.Tenant("other")), newJobs(1, "whole")))(t)
		return must(q.PushBatch(ctx, newJobs(1, "part", baton.Tenant("t")), newJobs(1, "whole")))(t)
	}
	run("Jobs selects a tenant or a set", func(ctx context.Context, t *testing.T, q queueFixture) {
		batch := pushTwo(ctx, t, q)
		for _, filter := range []baton.JobFilter{{Tenant: "t"}, {Set: batch.Set}} {
			equal(t, listIDs(ctx, t, q, filter), []string{batch.Parts[0].ID})
		}
	})
	run("PurgeSet deletes one batch", func(ctx context.Context, t *testing.T, q queueFixture) {
		equal(t, must(q.PurgeSet(ctx, pushTwo(ctx, t, q).Set))(t), 2)
	})
	run("PurgeTenant deletes one tenant's jobs", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushTwo(ctx, t, q)
		equal(t, must(q.PurgeTenant(ctx, "t"))(t), 1)
	})
	run("an empty name is invalid", func(ctx context.Context, t *testing.T, q queueFixture) {
		is(t, errorOf(q.PurgeTenant(ctx, "")), baton.ErrInvalid)
		is(t, errorOf(q.PurgeSet(ctx, "")), baton.ErrInvalid)
	})
}

func TestReviveOutlastsTheTimeoutOfAnOrdinaryCall(t *testing.T) {
	const timeout = 100 * time.Millisecond
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/queue/revive", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		time.Sleep(3 * timeout)
		pass(w, r, forward)
	})
	must(p.client(t, baton.Options{Timeout: timeout}).Queue("q").ReviveAll(ctx))(t)
}
