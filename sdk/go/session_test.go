package baton_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/batontest"
	"baton.example/baton/internal/fixture"
)

func TestAHoldOutlastsItsTTLAndBrokenConnections(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	h := must(p.client(t, baton.Options{TTL: shortTTL}).Lock(ctx, "a"))(t)
	p.CloseClientConnections()
	eventually(t, "more than a TTL has passed", func() bool { return p.count("/v1/session/renew") > 4 })
	ok(t, h.Put(ctx, "k", nil))
}

func TestTheBrokenStreamOfAnIdleSessionFollowsARenewal(t *testing.T) {
	ctx, s := start(t)
	p, renewals := newProxy(t, s), make(chan int, 100)
	p.set("/v1/session/watch", func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		renewals <- p.count("/v1/session/renew")
		respond(200, `{"result": {}}`)(w, r)
	})
	must(p.client(t, baton.Options{TTL: shortTTL}).Lock(ctx, "a"))(t)
	for reopened := range 3 {
		equal(t, receive(t, renewals) >= reopened, true)
	}
}

func TestAWaiterReopensABrokenStreamWithoutARenewal(t *testing.T) {
	ctx, s := start(t)
	holder, p := must(s.Client.Lock(ctx, "a"))(t), newProxy(t, s)
	p.once("/v1/session/watch", reply(200, `{"result": {}}`))
	c := p.client(t, unhurried)
	waiter := async(func() error { return c.WithLock(ctx, "a", nothing) })
	awaitLine(t, s, "a", 2)
	ok(t, holder.Release(ctx))
	ok(t, receive(t, waiter))
}

func TestBehindABufferingProxyRenewalsReportGrantsAndLosses(t *testing.T) {
	ctx, s := start(t)
	holder, p := must(s.Client.Lock(ctx, "a"))(t), newProxy(t, s)
	p.set("/v1/session/watch", hang)
	lines, logger := newLog()
	c := p.client(t, baton.Options{TTL: 2 * shortTTL, Timeout: 5 * time.Second, Logger: logger})
	var h *baton.Hold
	waiter := async(func() (err error) {
		h, err = c.Lock(ctx, "a")
		return err
	})
	awaitLine(t, s, "a", 2)
	ok(t, holder.Release(ctx))
	ok(t, receive(t, waiter))
	s.Revoke(h)
	receive(t, h.Context().Done())
	isLost(t, h.Check(), baton.LossReleased)
	contains(t, receive(t, lines), "a proxy that buffers")
}

func TestACutOffHolderIsToldBeforeTheSuccessorAcquires(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/renew", hang)
	p.set("/v1/session/watch", hang)
	c := p.client(t, baton.Options{TTL: shortTTL})
	h := must(c.Lock(ctx, "a"))(t)

	must(s.Client.Lock(ctx, "a"))(t)
	isLost(t, context.Cause(h.Context()), baton.LossRenewalFailed)

	// The session is closed only after the work has ended.
	equal(t, p.count("/v1/session/close"), 0)
	isLost(t, h.Release(ctx), baton.LossRenewalFailed)
	eventually(t, "the session is closed", func() bool { return p.count("/v1/session/close") > 0 })
}

func TestAWaiterRejoinsWithANewSession(t *testing.T) {
	ctx, s := start(t)
	holder := must(s.Client.Lock(ctx, "a"))(t)
	c := s.NewClient(baton.Options{})
	other := must(c.Lock(ctx, "b"))(t)
	waiter := async(func() error { return c.WithLock(ctx, "a", nothing) })
	awaitLine(t, s, "a", 2)

	revokeSession(t, s, line(t, s, "a")[1].Session)
	receive(t, other.Context().Done())
	isLost(t, other.Check(), baton.LossSessionExpired)
	awaitLine(t, s, "a", 2)
	ok(t, holder.Release(ctx))
	ok(t, receive(t, waiter))
}

func TestTheLossOfAnOldSessionDoesNotEndTheNewOne(t *testing.T) {
	ctx, s := start(t)
	old := must(s.Client.Lock(ctx, "a"))(t)
	revokeSession(t, s, line(t, s, "a")[0].Session)
	receive(t, old.Context().Done())

	current := must(s.Client.Lock(ctx, "b"))(t)
	is(t, errorOf(s.Client.Lock(old.Context(), "c")), baton.ErrLost)
	ok(t, current.Check())
}

func TestAWaiterOutlastsAnOutageLongerThanTheCallTimeout(t *testing.T) {
	ctx, s := start(t)
	holder := must(s.Client.Lock(ctx, "a"))(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{TTL: shortTTL, Timeout: 2 * time.Second})
	waiter := async(func() error { return c.WithLock(ctx, "a", nothing) })
	awaitLine(t, s, "a", 2)

	p.set("/v1/session/open", badGateway)
	p.set("/v1/session/renew", badGateway)
	eventually(t, "opening a session has timed out", func() bool { return p.count("/v1/session/open") > 12 })
	p.set("/v1/session/open", nil)
	p.set("/v1/session/renew", nil)
	ok(t, holder.Release(ctx))
	ok(t, receive(t, waiter))
}

func TestALostResponseToAcquireOrReleaseHasOneEffect(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.once("/v1/session/acquire", loseResponse)
	p.once("/v1/session/release", loseResponse)
	h := must(p.client(t, baton.Options{}).TryLock(ctx, "a"))(t)
	equal(t, len(line(t, s, "a")), 1)
	ok(t, h.Release(ctx))
	equal(t, len(line(t, s, "a")), 0)
}

func TestADelayedTryDoesNotAcquireAfterItsRetryWasBusy(t *testing.T) {
	ctx, s := start(t)
	holder := must(s.Client.Lock(ctx, "a"))(t)
	p := newProxy(t, s)
	delayed := make(chan func(), 1)
	p.once("/v1/session/acquire", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		body, _ := io.ReadAll(r.Body)
		delayed <- func() {
			forward.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(r.Method, r.RequestURI, bytes.NewReader(body)))
		}
		badGateway(w, r, forward)
	})
	is(t, errorOf(p.client(t, baton.Options{}).TryLock(ctx, "a")), baton.ErrBusy)
	ok(t, holder.Release(ctx))

	receive(t, delayed)()
	equal(t, len(line(t, s, "a")), 0)
}

func TestAnUndeliveredReleaseIsRetriedInTheBackground(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{})
	h, kept := must(c.Lock(ctx, "a"))(t), must(c.Lock(ctx, "b"))(t)
	p.set("/v1/session/release", badGateway)
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ok(t, h.Release(short))
	equal(t, len(line(t, s, "a")), 1)

	p.set("/v1/session/release", nil)
	awaitLine(t, s, "a", 0)
	ok(t, kept.Check())
}

func TestALossNamesTheLockAndTheLogHasTheSessionInHexadecimal(t *testing.T) {
	ctx, s := start(t)
	lines, logger := newLog()
	c := s.NewClient(baton.Options{Logger: logger})
	hold := must(c.Lock(ctx, "deploy"))(t)
	id := c.SessionID()
	revokeSession(t, s, fmt.Sprint(id))
	for line := ""; !strings.Contains(line, fmt.Sprintf("session=%x ", id)); {
		line = receive(t, lines)
	}
	contains(t, fmt.Sprint(hold.Check()), `lock "deploy"`)
}

func TestADeniedSessionNamesTheLock(t *testing.T) {
	denying := mockMember(t, respond(http.StatusForbidden, `{"code": 7, "message": "denied", "reason": "PERMISSION_DENIED"}`))
	err := errorOf(newClient(t, baton.Options{Endpoints: []string{denying}}).Lock(testContext(t), "deploy"))
	is(t, err, baton.ErrDenied)
	contains(t, err.Error(), `lock "deploy"`)
}

func TestEachWarningIsLoggedOnce(t *testing.T) {
	ctx, s := start(t)
	must(s.Client.Lock(ctx, "a"))(t)
	p, queued := newProxy(t, s), make(chan struct{})
	p.once("/v1/session/watch", func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		<-queued
		for _, warning := range []string{"first", "first", "", "first", "second"} {
			fmt.Fprintf(w, `{"result": {"holds": [{"id": "1", "state": "WAITING", "warning": %q}]}}`, warning)
		}
	})
	lines, logger := newLog()
	c := p.client(t, baton.Options{TTL: time.Hour, Logger: logger})
	async(func() error { return c.WithLock(ctx, "a", nothing) })
	awaitLine(t, s, "a", 2)
	close(queued)
	contains(t, receive(t, lines), `level=WARN msg="baton: first" lock=a`)
	contains(t, receive(t, lines), "second")
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(line []byte) (int, error) { return f(line) }

// crashingClient returns a client whose watch task logs a failure on each attempt, and whose logger then calls crash.
func crashingClient(t *testing.T, p *proxy, crash func()) *baton.Client {
	p.set("/v1/session/watch", func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		respond(http.StatusForbidden, `{"code": 7, "message": "denied", "reason": "PERMISSION_DENIED"}`)(w, r)
	})
	output := writerFunc(func(line []byte) (int, error) {
		if bytes.Contains(line, []byte("cannot watch")) {
			crash()
		}
		return len(line), nil
	})
	return p.client(t, baton.Options{Logger: slog.New(slog.NewTextHandler(output, nil))})
}

func TestTheWatchSurvivesACrashOfTheLogger(t *testing.T) {
	ctx, s := start(t)
	for name, crash := range map[string]func(){"panic": func() { panic("boom") }, "exit": runtime.Goexit} {
		p, crashed := newProxy(t, s), make(chan struct{})
		c := crashingClient(t, p, func() {
			p.set("/v1/session/watch", nil)
			close(crashed)
			crash()
		})
		h := must(c.Lock(ctx, name))(t)
		receive(t, crashed)
		s.Revoke(h)
		receive(t, h.Context().Done())
		isLost(t, h.Check(), baton.LossReleased)
	}
}

func TestASessionEndsIfItsWatchKeepsCrashing(t *testing.T) {
	ctx, s := start(t)
	acquired := make(chan struct{})
	h, err := crashingClient(t, newProxy(t, s), func() {
		<-acquired
		runtime.Goexit()
	}).Lock(ctx, "a")
	close(acquired)
	ok(t, err)
	receive(t, h.Context().Done())
	contains(t, h.Check().Error(), "watch task keeps failing")
}

func TestCloseSignalsABareHoldAndEndsAllCalls(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{TTL: time.Hour, CloseTimeout: time.Hour})
	h := must(c.Lock(ctx, "a"))(t)
	waiter := async(func() error { return errorOf(c.Lock(ctx, "a")) })
	awaitLine(t, s, "a", 2)

	closed := async(c.Close)
	receive(t, h.Context().Done())
	isLost(t, context.Cause(h.Context()), baton.LossReleased)
	is(t, errorOf(s.Client.TryLock(ctx, "a")), baton.ErrBusy)
	is(t, h.Release(ctx), baton.ErrLost)
	ok(t, receive(t, closed))
	equal(t, len(line(t, s, "a")), 0)
	is(t, receive(t, waiter), baton.ErrClosed)
	is(t, errorOf(c.Lock(ctx, "a")), baton.ErrClosed)
	is(t, errorOf(c.Put(ctx, "k", nil)), baton.ErrClosed)
	is(t, c.Lead(ctx, "e", "", nothing), baton.ErrClosed)
	ok(t, c.Close())
}

func TestCloseLeavesAnUnreleasedHoldToExpire(t *testing.T) {
	ctx, s := start(t)
	lines, logger := newLog()
	c := s.NewClient(baton.Options{TTL: time.Hour, CloseTimeout: 100 * time.Millisecond, Logger: logger})
	// The hold is in use although its goroutine has exited.
	ok(t, receive(t, async(func() error { return errorOf(c.Lock(ctx, "passed on")) })))
	ok(t, c.Close())
	equal(t, len(line(t, s, "passed on")), 1)
	contains(t, receive(t, lines), "passed on")
}

func TestCloseServesARunBeforeItSignalsTheBareHolds(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{TTL: time.Hour, CloseTimeout: time.Hour})
	bare := must(c.Lock(ctx, "bare"))(t)
	var closed <-chan error
	ok(t, c.WithLock(ctx, "run", func(running context.Context, h *baton.Hold) error {
		closed = async(c.Close)
		receive(t, c.Closing())
		is(t, errorOf(c.Lock(ctx, "late")), baton.ErrClosed)
		is(t, errorOf(c.Lock(bare.Context(), "late")), baton.ErrClosed)
		return errors.Join(c.WithLock(running, "inner", nothing), h.Put(ctx, "k", nil), bare.Check())
	}))
	receive(t, bare.Context().Done())
	is(t, bare.Release(ctx), baton.ErrLost)
	ok(t, receive(t, closed))
}

func TestADirectCloseInsideARunTimesOutAndKeepsItsLock(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{TTL: time.Hour, CloseTimeout: 100 * time.Millisecond})
	is(t, c.WithLock(ctx, "a", func(running context.Context, _ *baton.Hold) error {
		ok(t, c.Close())
		is(t, context.Cause(running), baton.ErrLost)
		equal(t, len(line(t, s, "a")), 1)
		return nil
	}), baton.ErrLost)
}

func TestCloseAbandonsAHungLeaderAtTheTimeout(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{CloseTimeout: -1, TTL: patience})
	terms := make(chan *baton.Hold)
	async(func() error {
		return c.Lead(ctx, "e", "me", func(_ context.Context, h *baton.Hold) error {
			terms <- h
			<-ctx.Done()
			return nil
		})
	})
	term := receive(t, terms)
	ok(t, c.Close())
	is(t, term.Check(), baton.ErrLost)
	equal(t, len(line(t, s, "e")), 1)
}

// clientGoroutines counts the goroutines of the SDK and of HTTP client connections.
func clientGoroutines() int {
	stacks := make([]byte, 16<<20)
	count := 0
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "baton.example/baton.") || strings.Contains(stack, "net/http.(*persistConn)") {
			count++
		}
	}
	return count
}

// This test counts the goroutines of the process, so it is not parallel.
func TestManyHoldsShareFewGoroutinesAndConnectionsAndCloseLeavesNone(t *testing.T) {
	ctx, s := testContext(t), batontest.Start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{TTL: time.Minute, Timeout: patience})
	var results []<-chan error
	for i := range 1000 {
		results = append(results, async(func() error { return errorOf(c.Lock(ctx, fmt.Sprint("lock-", i))) }))
	}
	for _, result := range results {
		ok(t, receive(t, result))
	}
	// The count includes the proxy's own connections to the server.
	eventually(t, "few goroutines and connections remain", func() bool { return clientGoroutines() < 50 && p.connections.Load() <= 11 })

	must(c.Service("s").Register(ctx, baton.Instance{Address: "h:1"}))(t)
	must(baton.NewView(c.Config(ctx, "app/")))(t)
	worker := async(func() error { return baton.Work(ctx, c.Queue("q"), acknowledge) })
	awaitStats(ctx, t, c.Queue("q"), baton.QueueStats{IdleWorkers: 1})

	fixture.ForgetBareHolds(c)
	ok(t, c.Close())
	is(t, receive(t, worker), baton.ErrClosed)
	eventually(t, "the connections are closed", func() bool { return p.connections.Load() == 0 })
	p.upstream.CloseIdleConnections()
	eventually(t, "the goroutines have exited", func() bool { return clientGoroutines() == 0 })
}
