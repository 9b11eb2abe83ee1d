package baton_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"baton.example/baton"
)

// releaseInVain releases a hold whose release calls fail until the test clears the fault.
func releaseInVain(t *testing.T, p *proxy, h *baton.Hold) {
	p.set("/v1/session/release", badGateway)
	_ = h.Release(timeoutContext(t, 50*time.Millisecond))
}

func TestAnAcquisitionCarriesThePendingReleasesOfItsNames(t *testing.T) {
	t.Parallel()
	for name, acquire := range map[string]func(context.Context, *baton.Client) (*baton.Hold, error){
		"try": func(ctx context.Context, c *baton.Client) (*baton.Hold, error) { return c.TryLock(ctx, "a") },
		"second name": func(ctx context.Context, c *baton.Client) (*baton.Hold, error) {
			return c.TryLock(ctx, "c", baton.Also("b"))
		},
		"wait": func(ctx context.Context, c *baton.Client) (*baton.Hold, error) { return c.Lock(ctx, "a") },
	} {
		t.Run(name, func(t *testing.T) {
			ctx, s := start(t)
			p := newProxy(t, s)
			c := p.client(t, unhurried)
			shared, other := must(c.Lock(ctx, "a", baton.Also("b")))(t), must(c.Lock(ctx, "other"))(t)
			releaseInVain(t, p, shared)
			releaseInVain(t, p, other)
			must(acquire(ctx, c))(t)
			equal(t, len(line(t, s, "other")), 1)
		})
	}
}

func TestANewSessionCarriesTheReleaseOfALostOne(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, unhurried)
	h := must(c.Lock(ctx, "a"))(t)
	p.set("/v1/session/close", badGateway)
	ok(t, c.LoseSession(ctx))
	releaseInVain(t, p, h)
	must(c.TryLock(ctx, "a"))(t)
	p.set("/v1/session/close", nil)
}

func TestEachAttemptOfARenewalCarriesThePendingReleases(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	h := must(c.Lock(ctx, "a"))(t)
	c.suspend()
	releaseInVain(t, c.proxy, h)
	c.proxy.set("/v1/session/renew", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if bodyContains(r, `"releases"`) {
			forward.ServeHTTP(w, r)
		} else {
			badGateway(w, r, forward)
		}
	})
	awaitLine(t, s, "a", 0)
}

func TestPendingReleasesShareOneCall(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, unhurried).Patient()
	proceed := make(chan struct{})
	p.once("/v1/session/release", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		<-proceed
		forward.ServeHTTP(w, r)
	})
	// Unlike a background release, one that has timed out is certain to be due.
	for i := range 5 {
		h := must(c.Lock(ctx, fmt.Sprint("lock-", i)))(t)
		ok(t, h.Release(timeoutContext(t, 50*time.Millisecond)))
	}
	close(proceed)
	for i := range 5 {
		awaitLine(t, s, fmt.Sprint("lock-", i), 0)
	}
	equal(t, p.count("/v1/session/release") <= 2, true)
}

func TestAnIDThatTheResponseOmitsIsSentAgain(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.once("/v1/session/release", reply(200, "{}"))
	ok(t, p.client(t, unhurried).WithLock(ctx, "a", nothing))
	equal(t, len(line(t, s, "a")), 0)
}

func TestABackgroundReleaseDoesNotWaitAndCloseEndsItsHold(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/release", hang)
	c := p.client(t, unhurried)
	ok(t, receive(t, async(func() error { return c.WithLock(ctx, "a", nothing, baton.BackgroundRelease()) })))
	equal(t, len(line(t, s, "a")), 1)
	ok(t, c.Close())
	equal(t, len(line(t, s, "a")), 0)
}

// afterBackgroundRelease returns a client whose release of lock "a" lingers for this long.
func afterBackgroundRelease(t *testing.T, p *proxy, linger time.Duration) *baton.Client {
	c := p.client(t, unhurried).Patient().LingeringFor(linger)
	ok(t, c.WithLock(testContext(t), "a", nothing, baton.BackgroundRelease()))
	return c
}

func TestABackgroundReleaseNeedsNoCallIfAnAcquisitionFollows(t *testing.T) {
	t.Parallel()
	for name, acquire := range map[string]func(context.Context, *baton.Client) (*baton.Hold, error){
		"same name":  func(ctx context.Context, c *baton.Client) (*baton.Hold, error) { return c.Lock(ctx, "a") },
		"other name": func(ctx context.Context, c *baton.Client) (*baton.Hold, error) { return c.Lock(ctx, "b") },
		"try":        func(ctx context.Context, c *baton.Client) (*baton.Hold, error) { return c.TryLock(ctx, "a") },
	} {
		t.Run(name, func(t *testing.T) {
			ctx, s := start(t)
			p := newProxy(t, s)
			c := afterBackgroundRelease(t, p, time.Hour)
			must(acquire(ctx, c))(t)
			equal(t, len(line(t, s, "a"))+len(line(t, s, "b")), 1)
			equal(t, c.PendingReleases(), 0)
			equal(t, p.count("/v1/session/release"), 0)
		})
	}
}

func TestATryCarriesNoUnrelatedRelease(t *testing.T) {
	ctx, s := start(t)
	must(afterBackgroundRelease(t, newProxy(t, s), time.Hour).TryLock(ctx, "b"))(t)
	equal(t, len(line(t, s, "a")), 1)
}

func TestAHoldIsInvalidWhileItsReleaseLingers(t *testing.T) {
	ctx, s := start(t)
	h := must(s.NewClient(unhurried).LingeringFor(time.Hour).Lock(ctx, "a", baton.BackgroundRelease()))(t)
	ok(t, h.Release(ctx))
	isLost(t, h.Check(), baton.LossReleased)
	is(t, h.Context().Err(), context.Canceled)
}

func TestAWaiterKeepsItsTurnBeforeTheAcquisitionThatCarriesTheRelease(t *testing.T) {
	ctx, s := start(t)
	c := afterBackgroundRelease(t, newProxy(t, s), time.Hour)
	waiter := async(func() error { return errorOf(s.Client.Lock(ctx, "a")) })
	awaitLine(t, s, "a", 2)
	go c.Lock(ctx, "a")
	ok(t, receive(t, waiter))
}

func TestAnAcquisitionThatDoesNotConfirmAReleaseMakesItDue(t *testing.T) {
	t.Parallel()
	for name, response := range map[string]fault{
		"refused":     reply(403, `{"code": 7, "message": "denied", "reason": "PERMISSION_DENIED"}`),
		"unconfirmed": reply(200, `{"id": "2", "state": "WAITING"}`),
		"cancelled":   hang,
	} {
		t.Run(name, func(t *testing.T) {
			ctx, s := start(t)
			p := newProxy(t, s)
			c := afterBackgroundRelease(t, p, time.Hour)
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			p.set("/v1/session/acquire", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
				if name == "cancelled" {
					cancel()
				}
				response(w, r, forward)
			})
			go c.Lock(ctx, "b")
			awaitLine(t, s, "a", 0)
		})
	}
}

func TestAReleaseDoesNotWaitForAnAcquisitionThatHangs(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := afterBackgroundRelease(t, p, 20*time.Millisecond)
	p.set("/v1/session/acquire", hang)
	go c.Lock(ctx, "b")
	awaitLine(t, s, "a", 0)
}

func TestCloseSendsALingeringReleaseEvenIfTheSessionStaysOpen(t *testing.T) {
	ctx, s := start(t)
	options := unhurried
	options.CloseTimeout = -1
	c := s.NewClient(options).LingeringFor(time.Hour)
	must(c.Lock(ctx, "in use"))(t)
	ok(t, c.WithLock(ctx, "a", nothing, baton.BackgroundRelease()))
	ok(t, c.Close())
	awaitLine(t, s, "a", 0)
}

func TestAReleaseReportsARevokedSession(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/watch", hang)
	h := must(p.client(t, unhurried).Lock(ctx, "a"))(t)
	revokeSession(t, s, line(t, s, "a")[0].Session)
	isLost(t, h.Release(ctx), baton.LossSessionExpired)
}
