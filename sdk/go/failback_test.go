package baton_test

import (
	"testing"

	"baton.example/baton"
)

func TestClientsSpreadOverTheEndpointsByDefault(t *testing.T) {
	t.Parallel()
	endpoints := []string{mockMember(t, respond(200, `{"value": "1"}`)), mockMember(t, respond(200, `{"value": "2"}`))}
	seen := map[int64]bool{}
	eventually(t, "both endpoints are used", func() bool {
		c := must(baton.New(baton.Options{Endpoints: endpoints, IgnoreEnvironment: true}))(t)
		defer c.Close()
		seen[must(c.Counter("c").Get(t.Context()))(t)] = true
		return len(seen) == 2
	})
}

func TestASessionFailsBackOnceItsPreferredEndpointServes(t *testing.T) {
	ctx, s := start(t)
	first, second := newProxy(t, s), newProxy(t, s)
	first.set("/v1/session/open", badGateway)
	first.set("/v3/kv/range", badGateway)
	c := newClient(t, baton.Options{Endpoints: []string{first.URL, second.URL}})
	h := must(c.Lock(ctx, "a"))(t)
	eventually(t, "the stream has opened", func() bool { return second.count("/v1/session/watch") > 0 })
	equal(t, c.FailBack(), false)

	first.set("/v3/kv/range", nil)
	eventually(t, "the client fails back", c.FailBack)
	eventually(t, "all connections have moved", func() bool { return first.count("/v1/session/watch") > 0 && second.connections.Load() == 0 })
	ok(t, h.Release(ctx))
}

func TestAFailbackLeavesOtherStreamsAlone(t *testing.T) {
	ctx, s := start(t)
	first := newProxy(t, s)
	first.set("/v1/follow", badGateway)
	c := newClient(t, baton.Options{Endpoints: []string{first.URL, s.Endpoint}})
	next := pull(t, c.Config(ctx, "app/"))
	next()
	opened := first.count("/v1/follow")
	eventually(t, "the client fails back", c.FailBack)
	must(s.Client.Put(ctx, "app/k", []byte("v")))(t)
	equal(t, next().Values["k"], "v")
	equal(t, first.count("/v1/follow"), opened)
}
