package baton_test

import (
	"context"
	"net/http"
	"testing"

	"baton.example/baton"
	"baton.example/baton/batontest"
)

// hinting returns a fault that adds a leader hint to the response.
func hinting(urls string) fault {
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		w.Header().Set("Baton-Leader", urls)
		forward.ServeHTTP(w, r)
	}
}

// behindFollower returns a client of two proxies, the first of which names the second as the leader.
func behindFollower(t *testing.T, s *batontest.Server) (c *baton.Client, follower, leader *proxy) {
	follower, leader = newProxy(t, s), newProxy(t, s)
	follower.set("/v1/counter", hinting("not a URL,https://unknown.invalid:2379,"+leader.URL))
	return clientOf(t, follower.URL, leader.URL), follower, leader
}

// countUntil increments a counter until a call has reached the proxy. It returns the number of calls.
func countUntil(t *testing.T, c *baton.Client, p *proxy) (calls int64) {
	eventually(t, "a call reaches the leader", func() bool {
		must(c.Counter("c").Add(testContext(t), 1))(t)
		calls++
		return p.count("/v1/counter") > 0
	})
	return calls
}

func TestOnlyShortWritesGoToTheLeader(t *testing.T) {
	ctx, s := start(t)
	c, follower, leader := behindFollower(t, s)
	c.Patient()
	eventually(t, "a lock is released at the leader", func() bool {
		must(c.Counter("c").Add(ctx, 1))(t)
		ok(t, c.WithLock(ctx, "a", func(ctx context.Context, _ *baton.Hold) error { return errorOf(c.Capabilities(ctx)) }))
		return leader.count("/v1/session/acquire") > 0 && leader.count("/v1/session/release") > 0
	})
	for _, path := range leader.paths() {
		contains(t, "/v1/counter /v1/session/acquire /v1/session/release", path)
	}
	equal(t, c.Endpoint(), follower.URL)
}

func TestAHintAtAnEndpointThatIsNotConfiguredIsIgnored(t *testing.T) {
	ctx, s := start(t)
	follower, leader := newProxy(t, s), newProxy(t, s)
	follower.set("/v1/counter", hinting(leader.URL))
	c := follower.client(t, unhurried)
	for range 3 {
		must(c.Counter("c").Add(ctx, 1))(t)
	}
	equal(t, leader.connections.Load(), 0)
}

func TestAHintExpires(t *testing.T) {
	ctx, s := start(t)
	c, follower, leader := behindFollower(t, s)
	countUntil(t, c.Patient(), leader)
	before := follower.count("/v1/counter")
	eventually(t, "a call returns to the follower", func() bool {
		must(c.Counter("c").Add(ctx, 1))(t)
		return follower.count("/v1/counter") > before
	})
}

func TestAFailureAtTheLeaderIsRetriedOnceAtTheClientsMember(t *testing.T) {
	t.Parallel()
	for name, failure := range map[string]fault{
		"proxy error":   badGateway,
		"lost response": loseResponse,
		"overloaded":    reply(429, `{"code": 14, "message": "busy", "reason": "OVERLOADED"}`),
		"unknown token": reply(401, `{"code": 16, "message": "invalid token", "reason": "UNAUTHENTICATED"}`),
	} {
		t.Run(name, func(t *testing.T) {
			ctx, s := start(t)
			c, follower, leader := behindFollower(t, s)
			leader.set("/v1/counter", failure)
			calls := countUntil(t, c.Patient(), leader)
			attempts := leader.count("/v1/counter")
			equal(t, must(c.Counter("c").Get(ctx))(t), calls)
			equal(t, leader.count("/v1/counter"), attempts)
			equal(t, c.Endpoint(), follower.URL)
		})
	}
}

func TestACallLeavesAHungLeader(t *testing.T) {
	t.Parallel()
	leader := mock(t, neverRespond)
	follower := mock(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Baton-Leader", leader)
		respond(200, `{"value": "1"}`)(w, r)
	})
	c := clientOf(t, follower, leader)
	for range 2 {
		equal(t, must(c.Counter("c").Get(testContext(t)))(t), 1)
	}
	equal(t, c.Endpoint(), follower)
}

func TestARefusalOfTheLeaderIsFinal(t *testing.T) {
	ctx, s := start(t)
	must(s.Client.Lock(ctx, "a"))(t)
	c, _, leader := behindFollower(t, s)
	c.Patient()
	eventually(t, "the leader has refused two tries", func() bool {
		must(c.Counter("c").Add(ctx, 1))(t)
		is(t, errorOf(c.TryLock(ctx, "a")), baton.ErrBusy)
		return leader.count("/v1/session/acquire") > 1
	})
}

func TestAWaiterThatTheLeaderHasQueuedGetsItsGrant(t *testing.T) {
	ctx, s := start(t)
	c, _, leader := behindFollower(t, s)
	c.Patient()
	eventually(t, "the leader has queued a waiter", func() bool {
		holder := must(s.Client.Lock(ctx, "a"))(t)
		must(c.Counter("c").Add(ctx, 1))(t)
		waiter := async(func() error { return c.WithLock(ctx, "a", nothing) })
		awaitLine(t, s, "a", 2)
		ok(t, holder.Release(ctx))
		ok(t, receive(t, waiter))
		return leader.count("/v1/session/acquire") > 0
	})
}

func TestCloseEndsTheConnectionsToTheLeader(t *testing.T) {
	_, s := start(t)
	c, _, leader := behindFollower(t, s)
	countUntil(t, c.Patient(), leader)
	ok(t, c.Close())
	eventually(t, "the connections are closed", func() bool { return leader.connections.Load() == 0 })
}
