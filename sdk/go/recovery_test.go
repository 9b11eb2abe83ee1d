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
	t.Parallel()
	for name, err := range map[string]error{
		"unavailable":     errDown,
		"outcome unknown": baton.ErrOutcomeUnknown,
		"suspended":       lost(baton.LossSuspended),
		"wrapped":         fmt.Errorf("flush: %w", errDown),
		"joined":          errors.Join(lost(baton.LossReleased), lost(baton.LossRenewalFailed)),
	} {
		for _, grace := range []time.Duration{0, time.Hour} {
			t.Run(fmt.Sprint(name, ", grace ", grace), func(t *testing.T) {
				_, s := start(t)
				tokens := tokensAfter(t, s.NewClient(baton.Options{SessionGrace: grace}), failWith(err))
				equal(t, tokens[0] == tokens[1], grace > 0)
			})
		}
	}
}

func TestEachRunOfATermHasItsOwnHandle(t *testing.T) {
	ctx, s := start(t)
	var first, nested *baton.Hold
	c := s.NewClient(baton.Options{SessionGrace: time.Hour})
	ok(t, c.Lead(ctx, "e", "me", func(term context.Context, h *baton.Hold) error {
		if first == nil {
			first, nested = h, must(c.Lock(term, "nested"))(t)
			return errDown
		}
		equal(t, h.Token(), first.Token())
		is(t, first.Context().Err(), context.Canceled)
		equal(t, first.TimeLeft(), 0)
		for _, err := range []error{
			first.Check(), errorOf(first.Resume()), first.Put(ctx, "k", nil), first.Proclaim(ctx, "stale"),
			first.HandOver(ctx, baton.Participant{Value: "next"}),
		} {
			isLost(t, err, baton.LossReleased)
		}
		ok(t, first.Release(ctx))
		return errors.Join(h.Put(term, "k", nil), nested.Release(ctx))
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

func TestALateRenewalOfALiveSessionCountsAndAnnouncesItsHedgeDelay(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	delays, delay := make(chan string, 100), late(pass)
	p.set("/v1/session/renew", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		delays <- r.Header.Get("Grpc-Metadata-Baton-Attempt-Timeout")
		delay(w, r, forward)
	})
	c := p.client(t, baton.Options{TTL: 4 * shortTTL})
	h := must(c.Lock(ctx, "a"))(t)
	// Without a waiter, the first hedge would come just before the deadline.
	async(func() error { return errorOf(c.Lock(ctx, "a")) })
	// The third request belongs to the second renewal.
	for range 3 {
		equal(t, must(time.ParseDuration(receive(t, delays)+"s"))(t) > 0, true)
	}
	ok(t, h.Check())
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
