package baton_test

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"baton.example/baton"
)

const capabilitiesPath = "/v1/capabilities"

// oldCluster is the response of a member that predates feature_level.
var oldCluster = reply(200, `{"version": "0.1.5"}`)

func TestTheFloor(t *testing.T) {
	ctx, s := start(t)
	// connect returns a new client whose fetches of the capabilities meet a fault.
	connect := func(t *testing.T, capabilities fault) (*baton.Client, *proxy) {
		p := newProxy(t, s)
		p.set(capabilitiesPath, capabilities)
		return p.client(t, baton.Options{}).Patient(), p
	}
	for name, capabilities := range map[string]fault{
		"an old member": oldCluster,
		"an upgraded member of an old cluster": reply(200,
			`{"version": "0.2.0", "feature_level": 21, "cluster_version": "0.1.5"}`),
	} {
		t.Run("the error names both releases at "+name, func(t *testing.T) {
			c, _ := connect(t, capabilities)
			err := errorOf(c.Counter("c").Add(ctx, 1))
			is(t, err, baton.ErrUnsupported)
			equal(t, details(t, err).Message, "this client needs Baton 0.2.0 or later, "+
				"but the cluster runs 0.1.5: upgrade all members first")
		})
	}
	t.Run("no call reaches an old cluster", func(t *testing.T) {
		c, p := connect(t, oldCluster)
		q := c.Queue("q")
		for _, err := range slices.Concat(
			concurrently(t, 20, func(int) error { return errorOf(q.Push(ctx, "batched")) }),
			[]error{
				errorOf(q.PurgeTenant(ctx, "t")),
				errorOf(c.Lock(ctx, "a")),
				errorOf(c.Election("e").Candidate(ctx, "me", nil).WaitForLeadership(ctx)),
				baton.Work(ctx, q, acknowledge),
				q.Wait(ctx, "id", nil),
				firstError(c.Config(ctx, "app/")),
			},
		) {
			is(t, err, baton.ErrUnsupported)
		}
		equal(t, p.paths(), []string{capabilitiesPath})
	})
	t.Run("keys and capabilities work on an old cluster", func(t *testing.T) {
		c, _ := connect(t, oldCluster)
		must(c.Put(ctx, "k", nil))(t)
		equal(t, must(c.Capabilities(ctx))(t).Version, "0.1.5")
	})
	t.Run("the same client works after the upgrade", func(t *testing.T) {
		c, p := connect(t, oldCluster)
		is(t, c.WithLock(ctx, "a", nothing), baton.ErrUnsupported)
		p.set(capabilitiesPath, nil)
		ok(t, c.WithLock(ctx, "a", nothing))
	})
	t.Run("concurrent and later calls share one check", func(t *testing.T) {
		c, p := connect(t, nil)
		add := func(int) error { return errorOf(c.Counter("c").Add(ctx, 1)) }
		equal(t, concurrently(t, 20, add), make([]error, 20))
		ok(t, c.WithLock(ctx, "a", nothing))
		equal(t, p.count(capabilitiesPath), 1)
	})
	t.Run("a failover does not repeat the check", func(t *testing.T) {
		first, second := newProxy(t, s), newProxy(t, s)
		first.set("/v1/counter", badGateway)
		c := newClient(t, baton.Options{Endpoints: []string{first.URL, second.URL}}).Patient()
		must(c.Counter("c").Get(ctx))(t)
		equal(t, second.paths(), []string{"/v1/counter"})
	})
	t.Run("a call retries a failed check", func(t *testing.T) {
		c, p := connect(t, nil)
		p.once(capabilitiesPath, badGateway)
		must(c.Counter("c").Get(ctx))(t)
	})
	t.Run("a cancelled check ends only its own call", func(t *testing.T) {
		c, p := connect(t, nil)
		p.once(capabilitiesPath, hang)
		doomed, cancel := context.WithCancel(ctx)
		defer cancel()
		first := async(func() error { return errorOf(c.Counter("c").Get(doomed)) })
		eventually(t, "the check hangs", func() bool { return p.count(capabilitiesPath) > 0 })
		second := async(func() error { return errorOf(c.Counter("c").Get(ctx)) })
		cancel()
		is(t, receive(t, first), context.Canceled)
		ok(t, receive(t, second))
	})
	for name, capabilities := range map[string]fault{
		"hangs":             hang,
		"loses its reply":   loseResponse,
		"is not from Baton": reply(http.StatusOK, "{}"),
	} {
		t.Run("a write is not in doubt if the check "+name, func(t *testing.T) {
			p := newProxy(t, s)
			p.set(capabilitiesPath, capabilities)
			c := p.client(t, baton.Options{Timeout: 300 * time.Millisecond})
			is(t, errorOf(c.Counter("c").Add(ctx, 1)), baton.ErrUnavailable)
		})
	}
}
