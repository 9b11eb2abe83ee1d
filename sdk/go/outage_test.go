package baton_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"baton.example/baton"
)

// unhurried has timeouts that outlast a test's patience, so that they cannot be what ends a call.
var unhurried = baton.Options{TTL: time.Hour, Timeout: time.Hour}

func TestATimeoutInAnOutageIsUnavailable(t *testing.T) {
	t.Parallel()
	options := unhurried
	options.Endpoints = []string{silentEndpoint(t)}
	c := newClient(t, options)
	for _, call := range []func() error{
		func() error { return c.WithLock(t.Context(), "a", nothing, baton.Timeout(time.Millisecond)) },
		func() error { return errorOf(c.TryLock(timeoutContext(t, time.Millisecond), "a")) },
		func() error { return errorOf(c.Once("a").Run(t.Context(), nil, baton.Timeout(time.Millisecond))) },
	} {
		is(t, receive(t, async(call)), baton.ErrUnavailable)
	}
}

func TestAnUnansweredAcquireIsUnavailableAndIsReleased(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, unhurried)
	ok(t, c.WithLock(ctx, "a", nothing))
	p.set("/v1/session/acquire", hang)
	is(t, errorOf(c.TryLock(timeoutContext(t, 100*time.Millisecond), "a")), baton.ErrUnavailable)
	eventually(t, "the ID is released", func() bool { return p.count("/v1/session/release") > 1 })
}

func timeoutContext(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// onWithdrawal injects a fault into the Acquire calls that have no_wait.
func onWithdrawal(p *proxy, inject fault) {
	p.set("/v1/session/acquire", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if bodyContains(r, `"no_wait":true`) {
			inject(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	})
}

// decided repeats an acquisition until a busy machine lets the cluster respond within the allowance.
func decided(t *testing.T, acquire func() error) (err error) {
	t.Helper()
	eventually(t, "the cluster responds in time", func() bool {
		err = acquire()
		return !errors.Is(err, baton.ErrUnavailable) && (errors.Is(err, baton.ErrBusy) || !errors.Is(err, context.DeadlineExceeded))
	})
	return err
}

func TestAWaiterKeepsAGrantThatItLearnsOfAtItsTimeout(t *testing.T) {
	ctx, s := start(t)
	for name, acquire := range map[string]func(*baton.Client, string) (*baton.Hold, error){
		"timeout": func(c *baton.Client, name string) (*baton.Hold, error) {
			return c.Lock(ctx, name, baton.Timeout(time.Second))
		},
		"deadline": func(c *baton.Client, name string) (*baton.Hold, error) {
			return c.Lock(timeoutContext(t, time.Second), name)
		},
	} {
		holder, p := must(s.Client.Lock(ctx, name))(t), newProxy(t, s)
		p.set("/v1/session/watch", hang)
		onWithdrawal(p, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			_ = holder.Release(ctx)
			forward.ServeHTTP(w, r)
		})
		c := p.client(t, unhurried)
		ok(t, decided(t, func() error { return errorOf(acquire(c, name)) }))
		equal(t, len(line(t, s, name)), 1)
	}
}

func TestAWaiterWhoseWithdrawalIsUnansweredIsNeitherBusyNorGranted(t *testing.T) {
	ctx, s := start(t)
	holder, p := must(s.Client.Lock(ctx, "a"))(t), newProxy(t, s)
	onWithdrawal(p, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		_ = holder.Release(ctx)
		hang(w, r, forward)
	})
	is(t, p.client(t, unhurried).WithLock(ctx, "a", nothing, baton.Timeout(2*time.Second)), baton.ErrUnavailable)
	ok(t, holder.Release(ctx))
	awaitLine(t, s, "a", 0)
}

func TestAWithdrawalLeavesTheWaitQueueWithoutARelease(t *testing.T) {
	ctx, s := start(t)
	must(s.Client.Lock(ctx, "a"))(t)
	p := newProxy(t, s)
	p.set("/v1/session/release", badGateway)
	c := p.client(t, unhurried)
	is(t, decided(t, func() error { return c.WithLock(ctx, "a", nothing, baton.Timeout(time.Second)) }), baton.ErrBusy)
	equal(t, len(line(t, s, "a")), 1)
}

func TestACancelledWaitDoesNotWaitForItsRelease(t *testing.T) {
	ctx, s := start(t)
	must(s.Client.Lock(ctx, "a"))(t)
	p := newProxy(t, s)
	p.set("/v1/session/release", hang)
	c := p.client(t, unhurried)
	waiting, cancel := context.WithCancel(ctx)
	waiter := async(func() error { return c.WithLock(waiting, "a", nothing) })
	awaitLine(t, s, "a", 2)
	cancel()
	is(t, receive(t, waiter), context.Canceled)
	p.set("/v1/session/release", nil)
	awaitLine(t, s, "a", 1)
}

// keepAlive renews a session behind its client's back, as new Raft leaders do.
func keepAlive(t *testing.T, endpoint, session string) {
	go func() {
		for ctx := t.Context(); ctx.Err() == nil; time.Sleep(shortTTL / 10) {
			body := strings.NewReader(`{"session": "` + session + `"}`)
			request, _ := http.NewRequestWithContext(ctx, http.MethodPost, endpoint+"/v1/session/renew", body)
			if response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request); err == nil {
				response.Body.Close()
			}
		}
	}()
}

func TestALostSessionReleasesEachHoldOnceItsWorkHasStopped(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{TTL: shortTTL})
	stopped, running := must(c.Lock(ctx, "a"))(t), must(c.Lock(ctx, "b"))(t)
	keepAlive(t, s.Endpoint, line(t, s, "a")[0].Session)
	p.set("/v1/session/renew", badGateway)
	receive(t, running.Context().Done())
	is(t, stopped.Release(ctx), baton.ErrLost)
	awaitLine(t, s, "a", 0)
	equal(t, len(line(t, s, "b")), 1)
}

func TestALostSessionIsClosedHoweverLongTheOutageLasts(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	h := must(p.client(t, baton.Options{TTL: shortTTL, Timeout: 2 * time.Second}).Lock(ctx, "a"))(t)
	keepAlive(t, s.Endpoint, line(t, s, "a")[0].Session)
	for _, call := range []string{"renew", "release", "close"} {
		p.set("/v1/session/"+call, badGateway)
	}
	receive(t, h.Context().Done())
	is(t, h.Release(ctx), baton.ErrLost)
	eventually(t, "a round of retries has ended", func() bool { return p.count("/v1/session/close") > 24 })
	p.set("/v1/session/close", nil)
	awaitLine(t, s, "a", 0)
}

func TestATryIsNotBusyBecauseOfItsOwnAttemptInALostSession(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{TTL: shortTTL, Timeout: patience})
	for _, call := range []string{"renew", "release", "close"} {
		p.set("/v1/session/"+call, badGateway)
	}
	p.set("/v1/session/acquire", loseResponse)
	try := async(func() error { return errorOf(c.TryLock(ctx, "a")) })
	awaitLine(t, s, "a", 1)
	keepAlive(t, s.Endpoint, line(t, s, "a")[0].Session)
	eventually(t, "the session is lost", func() bool { return p.count("/v1/session/close") > 0 })
	p.set("/v1/session/acquire", nil)
	p.set("/v1/session/renew", nil)
	eventually(t, "the close is retried", func() bool { return p.count("/v1/session/close") > 6 })
	p.set("/v1/session/close", nil)
	ok(t, receive(t, try))
}

func TestNamesFromArbitraryStringsAreValidAndIndependent(t *testing.T) {
	ctx, s := start(t)
	for want, parts := range map[string][]string{
		"page:https%3A%2F%2Fexample.com%2Fdocs":         {"page", "https://example.com/docs"},
		"page:https%3A%2F%2Fexample.com%2Fdocs%2Fintro": {"page", "https://example.com/docs/intro"},
		"%:%25":           {"", "%"},
		"a%3Ab":           {"a:b"},
		"a:b":             {"a", "b"},
		"%2Breaders":      {"+readers"},
		"baton%2Erecipes": {"baton.recipes"},
		"%00%FFé\uFFFD":   {"\x00\xffé\uFFFD"},
	} {
		equal(t, baton.Name(parts...), want)
		must(s.Client.TryLock(ctx, want))(t)
		must(s.Client.Semaphore(want, 1).TryAcquire(ctx))(t)
	}
}

func TestAStatusNamesTheHolderOfANestedName(t *testing.T) {
	ctx, s := start(t)
	nested := must(s.Client.Lock(ctx, "docs/intro"))(t)
	status := must(s.Client.LockStatus(ctx, "docs"))(t)
	equal(t, []int{len(status.Holders), len(status.Blockers)}, []int{0, 1})
	contains(t, status.Blockers[0].Key, "docs/intro/")
	equal(t, status.Blockers[0].Token, nested.Token())
}

func TestASemaphoreCanBeDeletedOnlyWhileIdle(t *testing.T) {
	ctx, s := start(t)
	semaphore := s.Client.Semaphore("s", 2)
	h := must(semaphore.Acquire(ctx))(t)
	is(t, errorOf(semaphore.Delete(ctx)), baton.ErrConflict)
	ok(t, h.Release(ctx))
	equal(t, must(semaphore.Delete(ctx))(t), true)
	equal(t, must(semaphore.Status(ctx))(t).Limit, 0)
}
