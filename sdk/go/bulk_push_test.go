package baton_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"baton.example/baton"
)

func TestBulkPush(t *testing.T) {
	run := queueTests(t)
	// Four of these jobs fit into an unsplit batch, and two into a part.
	jobs := slices.Repeat([]baton.NewJob{{Payload: strings.Repeat("x", 350_000)}}, 5)
	partial := func(t *testing.T, err error) (e *baton.PartlyPushedError) {
		equal(t, errors.As(err, &e), true)
		return e
	}
	run("a batch above the request limit keeps its order", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushed := must(q.PushMany(ctx, jobs))(t)
		var listed []baton.Pushed
		for job, err := range q.Jobs(ctx, baton.JobFilter{}) {
			ok(t, err)
			listed = append(listed, baton.Pushed{ID: job.ID})
		}
		equal(t, len(pushed), len(jobs))
		equal(t, listed, pushed)
	})
	run("a batch of up to 2 MiB is refused as a whole", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.SetPolicy(ctx, baton.QueuePolicy{Capacity: 3}))(t)
		is(t, errorOf(q.PushMany(ctx, jobs[:4])), baton.ErrQueueFull)
		equal(t, len(must(q.PushMany(ctx, jobs[:3]))(t)), 3)
	})
	run("a batch that a proxy refuses for its size is split", func(ctx context.Context, t *testing.T, q queueFixture) {
		p := newProxy(t, q.server)
		p.set("/v1/queue/push-all", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if r.ContentLength <= 1<<20 {
				forward.ServeHTTP(w, r)
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		})
		equal(t, len(must(p.client(t, baton.Options{}).Patient().Queue(q.name).PushMany(ctx, jobs[:3]))(t)), 3)
	})
	run("a batch of several requests is refused as a whole", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.SetPolicy(ctx, baton.QueuePolicy{Capacity: 4}))(t)
		is(t, errorOf(q.PushMany(ctx, jobs)), baton.ErrQueueFull)
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{})
	})
	run("the capacity does not refuse a later part", func(ctx context.Context, t *testing.T, q queueFixture) {
		p := newProxy(t, q.server)
		p.once("/v1/queue/push-all", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			response := httptest.NewRecorder()
			forward.ServeHTTP(response, r)
			must(q.SetPolicy(ctx, baton.QueuePolicy{Capacity: 1}))(t)
			_, _ = response.Body.WriteTo(w)
		})
		equal(t, len(must(p.client(t, baton.Options{}).Patient().Queue(q.name).PushMany(ctx, jobs))(t)), 5)
	})
	run("a refused part reports the pushed jobs", func(ctx context.Context, t *testing.T, q queueFixture) {
		pushed, err := q.PushMany(ctx, slices.Insert(slices.Clone(jobs), 2, newJobs(1, strings.Repeat("x", 350_000), baton.Priority(-1))...))
		is(t, err, baton.ErrInvalid)
		contains(t, err.Error(), "the first 2 of 6 jobs were pushed, and the rest were not")
		equal(t, partial(t, err).Pushed, pushed)
	})
	run("an interrupted part is uncertain", func(ctx context.Context, t *testing.T, q queueFixture) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		p := newProxy(t, q.server)
		var requests atomic.Int32
		p.set("/v1/queue/push-all", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if requests.Add(1) > 1 {
				cancel()
				hang(w, r, forward)
				return
			}
			forward.ServeHTTP(w, r)
		})
		err := errorOf(p.client(t, baton.Options{}).Patient().Queue(q.name).PushMany(ctx, jobs))
		equal(t, partial(t, err).Uncertain, 2)
	})
}
