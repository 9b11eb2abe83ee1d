package baton_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"baton.example/baton"
)

func TestWatchFollowsRegistrationsAndUpdates(t *testing.T) {
	ctx, s := start(t)
	service := s.Client.Service("api")
	next := pull(t, service.Watch(ctx))
	equal(t, len(next()), 0)

	registration := must(service.Register(ctx, baton.Instance{Address: "h:1", Metadata: map[string]string{"zone": "a"}}))(t)
	want := baton.Instance{Address: "h:1", ID: "h:1", Weight: 1, Status: baton.StatusReady, Metadata: map[string]string{"zone": "a"}}
	equal(t, next(), []baton.Instance{want})

	want.Weight = 5
	ok(t, registration.Update(ctx, want))
	equal(t, next(), []baton.Instance{want})

	ok(t, registration.Drain(ctx))
	want.Status = baton.StatusDraining
	equal(t, next(), []baton.Instance{want})
	equal(t, must(service.Find(ctx))(t), []baton.Instance{want})
	receive(t, registration.Draining())

	registration.Close()
	equal(t, len(next()), 0)
	is(t, registration.Drain(ctx), baton.ErrClosed)
}

func TestRegistrationsReturnAfterASessionLoss(t *testing.T) {
	ctx, s := start(t)
	c := s.Client
	registration := must(c.Service("api").Register(ctx, baton.Instance{Address: "h:1"}))(t)
	ok(t, registration.Drain(ctx))
	must(c.Group("g").Join(ctx, "me", "v"))(t)
	must(c.Lock(ctx, "a"))(t)

	revokeSession(t, s, line(t, s, "a")[0].Session)
	eventually(t, "both are back", func() bool {
		return len(must(c.Service("api").Find(ctx))(t)) == 1 && len(must(c.Group("g").Members(ctx))(t)) == 1
	})
	equal(t, must(c.Service("api").Find(ctx))(t)[0].Status, baton.StatusDraining)
	equal(t, must(c.Group("g").Members(ctx))(t), map[string]string{"me": "v"})
}

func TestARefusedRegistrationRetriesAndFailsTheHealthCheckMeanwhile(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{})
	must(c.Service("api").Register(ctx, baton.Instance{Address: "h:1"}))(t)
	p.set("/v1/session/acquire", deny)
	revokeSession(t, s, fmt.Sprint(c.SessionID()))
	eventually(t, "the health check has the refusal", func() bool { return errors.Is(c.Health(ctx).Err, baton.ErrDenied) })
	p.set("/v1/session/acquire", nil)
	eventually(t, "the client is healthy", func() bool { return c.Health(ctx).Healthy })
	equal(t, len(must(c.Service("api").Find(ctx))(t)), 1)
}

func TestAReplacedRegistrationStaysAway(t *testing.T) {
	ctx, s := start(t)
	first := must(s.Client.Service("api").Register(ctx, baton.Instance{ID: "i", Address: "old:1"}))(t)
	must(s.NewClient(baton.Options{}).Service("api").Register(ctx, baton.Instance{ID: "i", Address: "new:1"}))(t)

	receive(t, first.Context().Done())
	isLost(t, context.Cause(first.Context()), baton.LossReplaced)
	is(t, first.Drain(ctx), baton.ErrLost)
	first.Close()
	equal(t, must(s.Client.Service("api").Find(ctx))(t)[0].Address, "new:1")
}

func TestARegistrationSurvivesAnUpdateWithAnUnknownOutcome(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	registration := must(p.client(t, baton.Options{}).Service("api").Register(ctx, baton.Instance{Address: "h:1"}))(t)
	updating, cancel := context.WithCancel(ctx)
	p.once("/v1/session/acquire", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		forward.ServeHTTP(httptest.NewRecorder(), r)
		cancel()
		hang(w, r, forward)
	})
	is(t, registration.Drain(updating), context.Canceled)

	eventually(t, "the instance is back", func() bool { return len(must(s.Client.Service("api").Find(ctx))(t)) == 1 })
	ok(t, registration.Context().Err())
}
