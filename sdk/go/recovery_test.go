package baton_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"baton.example/baton"
)

var errDown = &baton.Error{Kind: baton.ErrUnavailable, Message: "down"}

// tokensAfter runs a leader whose first call is fail, and returns the token of each call.
func tokensAfter(t *testing.T, c *baton.Client, fail func(context.Context, *baton.Hold) error) (tokens []int64) {
	t.Helper()
	ok(t, c.Lead(testContext(t), "e", "me", func(ctx context.Context, h *baton.Hold) error {
		if tokens = append(tokens, h.Token()); len(tokens) == 1 {
			return fail(ctx, h)
		}
		return ctx.Err()
	}))
	equal(t, len(tokens), 2)
	return tokens
}

func failWith(err error) func(context.Context, *baton.Hold) error {
	return func(context.Context, *baton.Hold) error { return err }
}

func lost(code baton.LossCode) error { return &baton.Error{Kind: baton.ErrLost, Code: code} }

func TestAnOutageErrorKeepsTheTermOnlyWithAGracePeriod(t *testing.T) {
	_, s := start(t)
	for name, err := range map[string]error{
		"unavailable":     errDown,
		"outcome unknown": baton.ErrOutcomeUnknown,
		"suspended":       lost(baton.LossSuspended),
		"wrapped":         fmt.Errorf("flush: %w", errDown),
		"joined":          errors.Join(lost(baton.LossReleased), lost(baton.LossRenewalFailed)),
	} {
		for _, grace := range []time.Duration{0, time.Hour} {
			t.Run(fmt.Sprint(name, ", grace ", grace), func(t *testing.T) {
				tokens := tokensAfter(t, s.NewClient(baton.Options{SessionGrace: grace}), failWith(err))
				equal(t, tokens[0] == tokens[1], grace > 0)
			})
		}
	}
}

func TestAnOutageErrorDoesNotFireTheLossSignal(t *testing.T) {
	ctx, s := start(t)
	var first context.Context
	ok(t, s.NewClient(baton.Options{SessionGrace: time.Hour}).Lead(ctx, "e", "me", func(term context.Context, _ *baton.Hold) error {
		if first == nil {
			first = term
			return errDown
		}
		return first.Err()
	}))
}

func TestALeaderIsConfirmedBeforeItRunsAgain(t *testing.T) {
	_, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/watch", hang)
	tokens := tokensAfter(t, p.client(t, baton.Options{SessionGrace: time.Hour}), func(_ context.Context, h *baton.Hold) error {
		s.Revoke(h)
		return errDown
	})
	equal(t, tokens[0] < tokens[1], true)
}

func TestAnyOtherErrorOfAValidTermEndsTheCampaign(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{SessionGrace: time.Hour})
	for _, err := range []error{io.EOF, lost(baton.LossReleased)} {
		result := err
		equal(t, c.Lead(ctx, "e", "me", func(context.Context, *baton.Hold) (first error) {
			first, result = result, nil
			return first
		}), err)
	}
}

func TestAnyErrorDuringASuspensionIsLoggedAndKeepsTheTerm(t *testing.T) {
	_, s := start(t)
	lines, logger := newLog()
	c := suspendableWith(t, s, baton.Options{SessionGrace: time.Hour, Logger: logger})
	tokens := tokensAfter(t, c.Client, func(context.Context, *baton.Hold) error {
		c.suspend()
		c.heal()
		return errors.New("transaction aborted")
	})
	equal(t, tokens[0], tokens[1])
	var log string
	for len(lines) > 0 {
		log += <-lines
	}
	contains(t, log, "transaction aborted")
}

func TestACancelledLeaderStopsDespiteAnOutageError(t *testing.T) {
	ctx, s := start(t)
	ctx, cancel := context.WithCancel(ctx)
	calls := 0
	is(t, s.NewClient(baton.Options{SessionGrace: time.Hour}).Lead(ctx, "e", "me", func(context.Context, *baton.Hold) error {
		if calls++; calls > 1 {
			return nil
		}
		cancel()
		return errDown
	}), context.Canceled)
	equal(t, calls, 1)
}

// late holds back each response of inner until the client has started another attempt.
func late(inner fault) fault {
	var mu sync.Mutex
	next := make(chan struct{})
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		response := httptest.NewRecorder()
		inner(response, r, forward)
		overtaken := make(chan struct{})
		mu.Lock()
		close(next)
		next = overtaken
		mu.Unlock()
		select {
		case <-overtaken:
			respond(response.Code, response.Body.String())(w, r)
		case <-r.Context().Done():
		}
	}
}

func reply(status int, body string) fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) { respond(status, body)(w, r) }
}

func TestALateRenewalEndsASuspension(t *testing.T) {
	_, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	c.suspend()
	c.proxy.set("/v1/session/renew", late(pass))
	eventually(t, "the session is live", func() bool { return c.State() != baton.StateSuspended })
}

func TestALateRenewalOfALiveSessionCountsAndDoublesTheNextTimeout(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	timeouts, delay := make(chan string, 100), late(pass)
	p.set("/v1/session/renew", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		timeouts <- r.Header.Get("Grpc-Metadata-Baton-Attempt-Timeout")
		delay(w, r, forward)
	})
	h := must(p.client(t, baton.Options{TTL: 3 * shortTTL}).Lock(ctx, "a"))(t)
	equal(t, receive(t, timeouts), "1500m")
	for receive(t, timeouts) != "3000m" {
	}
	ok(t, h.Check())
}

func TestACallWithAShortDeadlineStaysOnASlowCluster(t *testing.T) {
	const delay = 400 * time.Millisecond
	ctx, s := start(t)
	first, second := newProxy(t, s), newProxy(t, s)
	slow := func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		time.Sleep(delay)
		forward.ServeHTTP(w, r)
	}
	first.set("/v1/session/renew", slow)
	endpoints := []string{first.URL, second.URL}
	c := newClient(t, baton.Options{Endpoints: endpoints, EndpointOrder: baton.OrderListed, TTL: 2 * shortTTL})
	must(c.Lock(ctx, "a"))(t)
	eventually(t, "a renewal has ended", func() bool { return first.count("/v1/session/renew") > 1 })
	first.set("/v1/session/acquire", slow)
	short, cancel := context.WithTimeout(ctx, 3*delay/2)
	defer cancel()
	// A busy machine may miss the deadline, which is no reason to fail over either.
	_, _ = c.Lock(short, "b")
	equal(t, second.count("/v1/session/acquire"), 0)
}

func TestASlowRenewalDoublesTheTimeoutOfOtherCalls(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/renew", late(pass))
	c := p.client(t, baton.Options{TTL: 3 * shortTTL})
	must(c.Lock(ctx, "a"))(t)
	eventually(t, "a renewal has ended", func() bool { return p.count("/v1/session/renew") > 2 })
	p.set("/v1/session/acquire", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		time.Sleep(1700 * time.Millisecond)
		forward.ServeHTTP(w, r)
	})
	before := p.count("/v1/session/acquire")
	must(c.Lock(ctx, "b"))(t)
	equal(t, p.count("/v1/session/acquire"), before+1)
}

func TestALateRefusalEndsASuspendedSession(t *testing.T) {
	_, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	session := c.SessionID()
	c.suspend()
	c.proxy.set("/v1/session/watch", hang)
	c.proxy.CloseClientConnections()
	revokeSession(t, s, fmt.Sprint(session))
	c.proxy.set("/v1/session/renew", late(pass))
	eventually(t, "the session is lost", func() bool { return c.State() == baton.StateLost })
}

func TestALateConfirmationResumesAHold(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	h := must(c.Lock(ctx, "a"))(t)
	c.suspend()
	c.proxy.set("/v1/session/acquire", late(pass))
	c.heal()
	ok(t, receive(t, async(func() error { return errorOf(h.Resume()) })))
}

// releaseInBackground releases a hold whose calls fail until the test clears the fault.
func releaseInBackground(t *testing.T, p *proxy, h *baton.Hold) {
	p.set("/v1/session/release", badGateway)
	_ = h.Release(timeoutContext(t, 50*time.Millisecond))
}

func TestAnAcquisitionThatCanBeRefusedWaitsForItsClientsRelease(t *testing.T) {
	t.Parallel()
	background := context.Background()
	for name, acquire := range map[string]func(*baton.Client) (*baton.Hold, error){
		"try":         func(c *baton.Client) (*baton.Hold, error) { return c.TryLock(background, "a") },
		"second name": func(c *baton.Client) (*baton.Hold, error) { return c.TryLock(background, "c", baton.Also("b")) },
		"timeout":     func(c *baton.Client) (*baton.Hold, error) { return c.Lock(background, "a", baton.Timeout(patience)) },
		"deadline":    func(c *baton.Client) (*baton.Hold, error) { return c.Lock(timeoutContext(t, patience), "a") },
	} {
		t.Run(name, func(t *testing.T) {
			ctx, s := start(t)
			p := newProxy(t, s)
			c := p.client(t, unhurried)
			releaseInBackground(t, p, must(c.Lock(ctx, "a", baton.Also("b")))(t))
			acquisitions, releases := p.count("/v1/session/acquire"), p.count("/v1/session/release")
			result := async(func() error { return errorOf(acquire(c)) })
			eventually(t, "the release is retried", func() bool { return p.count("/v1/session/release") > releases+3 })
			equal(t, p.count("/v1/session/acquire"), acquisitions)
			p.set("/v1/session/release", nil)
			ok(t, receive(t, result))
		})
	}
}

func TestAWaitForAReleaseThatRunsOutIsUnavailable(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, unhurried)
	releaseInBackground(t, p, must(c.Lock(ctx, "a"))(t))
	is(t, errorOf(c.TryLock(timeoutContext(t, time.Second), "a")), baton.ErrUnavailable)
}

func TestAReleaseDelaysNeitherOtherNamesNorUntimedWaiters(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, unhurried)
	releaseInBackground(t, p, must(c.Lock(ctx, "a"))(t))
	must(c.TryLock(ctx, "b"))(t)
	go c.Lock(t.Context(), "a")
	awaitLine(t, s, "a", 2)
}

func TestANewSessionWaitsForTheReleaseOfALostOne(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, unhurried)
	h := must(c.Lock(ctx, "a"))(t)
	p.set("/v1/session/close", badGateway)
	ok(t, c.LoseSession(ctx))
	releaseInBackground(t, p, h)
	is(t, errorOf(c.TryLock(timeoutContext(t, time.Second), "a")), baton.ErrUnavailable)
	p.set("/v1/session/close", nil)
	must(c.TryLock(ctx, "a"))(t)
}

func TestAnotherIncarnationEndsALiveSession(t *testing.T) {
	t.Parallel()
	for _, grace := range []time.Duration{0, time.Hour} {
		t.Run(fmt.Sprint("grace ", grace), func(t *testing.T) {
			ctx, s := start(t)
			c := newSuspendable(t, s, grace)
			h := must(c.Lock(ctx, "a"))(t)
			c.proxy.set("/v1/session/renew", reply(200, `{"safe_ms": 2700, "cluster_incarnation": "1"}`))
			receive(t, h.Context().Done())
			isLost(t, h.Check(), baton.LossSessionExpired)
		})
	}
}

func TestARenewalWithoutAnIncarnationIsNoDifference(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	h := must(c.Lock(ctx, "a"))(t)
	c.suspend()
	c.proxy.set("/v1/session/renew", reply(200, `{"safe_ms": 2700}`))
	must(h.Resume())(t)
}

func TestALateResponseToAnOutcomeFreesTheWorkersSlot(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	must(c.Queue("q").Push(ctx, "first"))(t)
	must(c.Queue("q").Push(ctx, "second"))(t)
	started := make(chan string, 2)
	go baton.Work(ctx, c.Queue("q"), func(ctx context.Context, job *baton.Job[string]) error {
		started <- job.Payload
		<-ctx.Done()
		return nil
	}, baton.Concurrency(1), baton.Grace(time.Millisecond))
	receive(t, started)
	c.proxy.set("/v1/queue/acknowledge", late(pass))
	c.suspend()
	eventually(t, "the outcome is sent", func() bool { return c.proxy.count("/v1/queue/acknowledge") > 0 })
	c.heal()
	equal(t, receive(t, started), "second")
}
