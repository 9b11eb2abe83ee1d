package baton_test

import (
	"context"
	"net/http"
	"testing"

	"baton.example/baton"
)

func TestOverlappingPushesToAGroup(t *testing.T) {
	const pushAll = "/v1/queue/push-all"
	run := queueTests(t)
	// overlap makes one push per context, all of which wait behind a further push.
	overlap := func(t *testing.T, p *proxy, name string, contexts ...context.Context) (results []<-chan error) {
		q, unblocked := p.client(t, baton.Options{}).Queue(name), make(chan struct{})
		defer close(unblocked)
		p.set("/v1/queue/push", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			<-unblocked
			forward.ServeHTTP(w, r)
		})
		for i, ctx := range append([]context.Context{t.Context()}, contexts...) {
			results = append(results, async(func() error {
				pushed, err := q.Push(ctx, []byte{byte(i)}, baton.JobGroup("g"))
				if err != nil {
					return err
				}
				job, err := q.Job(ctx, pushed.ID)
				if err == nil && job.Payload[0] != byte(i) {
					t.Errorf("push %d got the ID of push %d", i, job.Payload[0])
				}
				return err
			}))
			eventually(t, "the push waits", func() bool { return p.count("/v1/queue/push") > 0 && q.PushesTo("g") == i+1 })
		}
		return results[1:]
	}
	run("take effect once if their response is lost", func(ctx context.Context, t *testing.T, q queueFixture) {
		p := newProxy(t, q.server)
		p.once(pushAll, loseResponse)
		for _, result := range overlap(t, p, q.name, ctx, ctx, ctx) {
			ok(t, receive(t, result))
		}
		equal(t, p.count(pushAll) > 1, true)
		equal(t, must(q.Stats(ctx))(t), baton.QueueStats{Available: 1, Blocked: 3})
	})
	run("fill the queue in call order", func(ctx context.Context, t *testing.T, q queueFixture) {
		must(q.SetPolicy(ctx, baton.QueuePolicy{Capacity: 2}))(t)
		results := overlap(t, newProxy(t, q.server), q.name, ctx, ctx)
		ok(t, receive(t, results[0]))
		is(t, receive(t, results[1]), baton.ErrQueueFull)
	})
	run("outlive cancelled calls, whose outcome is unknown", func(ctx context.Context, t *testing.T, q queueFixture) {
		p, unblocked := newProxy(t, q.server), make(chan struct{})
		impatient, cancel := context.WithCancel(ctx)
		p.set(pushAll, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			cancel()
			<-unblocked
			forward.ServeHTTP(w, r)
		})
		results := overlap(t, p, q.name, impatient, ctx, impatient)
		first, last := receive(t, results[0]), receive(t, results[2])
		close(unblocked)
		is(t, first, baton.ErrOutcomeUnknown)
		is(t, last, baton.ErrOutcomeUnknown)
		ok(t, receive(t, results[1]))
	})
}
