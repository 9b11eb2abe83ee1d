package baton_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"baton.example/baton"
)

func TestListenersSeeRiskLossAndRecoveryInOrder(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{TTL: shortTTL}).Patient()
	states := make(chan baton.State, 10)
	c.OnState(func(baton.State) { <-ctx.Done() })
	c.OnState(func(state baton.State) {
		states <- state
		panic("listener")
	})
	equal(t, c.State(), baton.StateIdle)
	p.set("/v1/session/renew", badGateway)
	// This opens the session, which may be at risk by the time that the call returns.
	c.Health(ctx)
	equal(t, receive(t, states), baton.StateConnected)
	equal(t, receive(t, states), baton.StateAtRisk)
	is(t, c.Health(ctx).Err, baton.ErrUnavailable)
	equal(t, receive(t, states), baton.StateLost)

	p.set("/v1/session/renew", nil)
	equal(t, c.Health(ctx).Healthy, true)
	equal(t, receive(t, states), baton.StateConnected)
	equal(t, p.count("/v1/session/open"), 2)
	ok(t, c.Close())
	equal(t, receive(t, states), baton.StateClosed)
	is(t, c.Health(ctx).Err, baton.ErrClosed)
}

func TestTheStopMarginAndEnclosingLimitsCapTheTimeLeft(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{TTL: time.Hour, StopMargin: 30 * time.Minute})
	within := func(h *baton.Hold, limit time.Duration) {
		t.Helper()
		if left := h.TimeLeft(); left > limit || left < limit-patience {
			t.Fatalf("got %v, want just under %v", left, limit)
		}
	}
	within(must(c.Lock(ctx, "plain"))(t), 30*time.Minute)
	outer := must(c.Lock(ctx, "outer", baton.MaxHold(10*time.Minute)))(t)
	inner := must(c.Lock(outer.Context(), "inner"))(t)
	within(inner, 10*time.Minute)
	ok(t, outer.Release(ctx))
	equal(t, outer.TimeLeft(), 0)
	within(inner, 30*time.Minute)
}

func TestMaxHoldReleasesUnderHungWorkAfterTheMargin(t *testing.T) {
	ctx, s := start(t)
	const limit, margin = 200 * time.Millisecond, 1500 * time.Millisecond
	c, began := s.NewClient(baton.Options{StopMargin: margin}), time.Now()
	h := must(c.Lock(ctx, "a", baton.MaxHold(limit)))(t)
	receive(t, h.Context().Done())
	must(s.Client.Lock(ctx, "a"))(t)
	equal(t, time.Since(began) >= limit+margin, true)
	isLost(t, errorOf(c.Lock(context.WithoutCancel(h.Context()), "nested")), baton.LossTimeLimit)
	isLost(t, h.Release(ctx), baton.LossTimeLimit)
}

func TestHooksGetEachOutcomeOnce(t *testing.T) {
	ctx, s := start(t)
	ended := make(chan string, 20)
	c := s.NewClient(baton.Options{Hooks: []baton.Hook{
		{Start: func(context.Context, baton.Operation) func(baton.Outcome, error) { panic("hook") }},
		{Start: func(_ context.Context, o baton.Operation) func(baton.Outcome, error) {
			return func(outcome baton.Outcome, _ error) { ended <- fmt.Sprint(o.Kind, " ", o.Name, " ", outcome) }
		}},
	}})
	expect := func(want ...string) {
		t.Helper()
		for _, each := range want {
			equal(t, receive(t, ended), each)
		}
	}
	ok(t, c.WithLock(ctx, "a", nothing))
	is(t, c.WithLock(ctx, "a", func(context.Context, *baton.Hold) error { return baton.ErrBusy }), baton.ErrBusy)
	expect("acquire a ok", "hold a ok", "acquire a ok", "hold a error")

	h := must(c.Lock(ctx, "b"))(t)
	is(t, errorOf(c.TryLock(ctx, "b")), baton.ErrBusy)
	s.Revoke(h)
	expect("acquire b ok", "acquire b busy", "hold b lost")
	is(t, h.Release(ctx), baton.ErrLost)

	must(c.Queue("q").PushMany(ctx, []baton.NewJob{{Payload: "good"}, {Payload: "bad"}, {Payload: "slow"}}))(t)
	working, stop := context.WithCancel(ctx)
	defer stop()
	ok(t, baton.Work(working, c.Queue("q"), func(ctx context.Context, job *baton.Job[string]) error {
		switch job.Payload {
		case "bad":
			return baton.Permanent(errors.New("bad"))
		case "slow":
			stop()
			<-ctx.Done()
		}
		return ctx.Err()
	}, baton.Grace(0)))
	expect("job q ok", "job q error", "job q cancelled")

	must(c.Lock(ctx, "c"))(t)
	ok(t, c.Close())
	expect("acquire c ok", "hold c cancelled")
}
