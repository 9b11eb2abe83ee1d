package baton_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"baton.example/baton"
)

func TestGoroutinesOfOneClientExcludeEachOtherWithGrowingTokens(t *testing.T) {
	ctx, s := start(t)
	var inside atomic.Int32
	var last atomic.Int64
	var results []<-chan error
	for range 30 {
		results = append(results, async(func() error {
			return s.Client.WithLock(ctx, "a", func(_ context.Context, h *baton.Hold) error {
				defer inside.Add(-1)
				if inside.Add(1) != 1 || last.Swap(h.Token()) >= h.Token() {
					return errors.New("the holds overlap, or their tokens do not grow")
				}
				time.Sleep(time.Millisecond)
				return h.Check()
			})
		}))
	}
	for _, result := range results {
		ok(t, receive(t, result))
	}
}

func TestWaitsThatGiveUpLeaveTheWaitQueue(t *testing.T) {
	ctx, s := start(t)
	c := s.Client
	must(c.Lock(ctx, "a"))(t)

	is(t, errorOf(c.TryLock(ctx, "a")), baton.ErrBusy)
	is(t, decided(t, func() error { return c.WithLock(ctx, "a", nothing, baton.Timeout(50*time.Millisecond)) }), baton.ErrBusy)

	err := decided(t, func() error { return errorOf(c.Lock(timeoutContext(t, time.Second), "a")) })
	is(t, err, baton.ErrBusy)
	is(t, err, context.DeadlineExceeded)

	cancellable, cancel := context.WithCancel(ctx)
	waiter := async(func() error { return errorOf(c.Lock(cancellable, "a")) })
	awaitLine(t, s, "a", 2)
	cancel()
	is(t, receive(t, waiter), context.Canceled)
	awaitLine(t, s, "a", 1)
}

func TestConcurrentTriesGetBusyOrTheLock(t *testing.T) {
	ctx, s := start(t)
	var results []<-chan error
	for range 50 {
		results = append(results, async(func() error { return errorOf(s.Client.TryLock(ctx, "a")) }))
	}
	holders := 0
	for _, result := range results {
		if err := receive(t, result); err == nil {
			holders++
		} else {
			is(t, err, baton.ErrBusy)
		}
	}
	equal(t, holders, 1)
}

func TestAHoldOutlivesTheContextOfItsAcquisition(t *testing.T) {
	ctx, s := start(t)
	acquiring, cancel := context.WithCancel(ctx)
	h := must(s.Client.Lock(acquiring, "a"))(t)
	cancel()
	ok(t, h.Context().Err())

	ok(t, h.Release(acquiring))
	equal(t, len(line(t, s, "a")), 0)
}

func TestASecondReleaseDoesNotHarmTheSuccessor(t *testing.T) {
	ctx, s := start(t)
	first := must(s.Client.Lock(ctx, "a"))(t)
	ok(t, first.Release(first.Context()))
	second := must(s.Client.TryLock(ctx, "a"))(t)

	ok(t, first.Release(ctx))
	isLost(t, first.Check(), baton.LossReleased)
	equal(t, context.Cause(first.Context()), context.Canceled)
	ok(t, second.Put(ctx, "k", nil))
}

func TestWithLockReleasesAfterAnErrorOrAPanic(t *testing.T) {
	ctx, s := start(t)
	boom := errors.New("boom")
	equal(t, s.Client.WithLock(ctx, "a", func(context.Context, *baton.Hold) error { return boom }), boom)
	func() {
		defer func() { equal(t, recover(), any(boom)) }()
		_ = s.Client.WithLock(ctx, "a", func(context.Context, *baton.Hold) error { panic(boom) }, baton.Timeout(0))
	}()
	must(s.Client.TryLock(ctx, "a"))(t)
}

func TestAHandleEndsWithItsCallback(t *testing.T) {
	ctx, s := start(t)
	var kept *baton.Hold
	ok(t, s.Client.WithLock(ctx, "a", func(_ context.Context, h *baton.Hold) error {
		kept = h
		return nil
	}))
	equal(t, context.Cause(kept.Context()), context.Canceled)
	isLost(t, kept.Check(), baton.LossReleased)
}

func TestAReleaseByAnotherGoroutineSignalsTheRunAndKeepsItsResult(t *testing.T) {
	ctx, s := start(t)
	ok(t, s.Client.WithLock(ctx, "a", func(running context.Context, h *baton.Hold) error {
		ok(t, receive(t, async(func() error { return h.Release(ctx) })))
		is(t, running.Err(), context.Canceled)
		return nil
	}))
}

func TestALossCancelsTheContextAndFailsTheBlock(t *testing.T) {
	ctx, s := start(t)
	for _, result := range []error{nil, context.Canceled} {
		err := s.Client.WithLock(ctx, "a", func(ctx context.Context, h *baton.Hold) error {
			equal(t, s.Revoke(h), true)
			receive(t, ctx.Done())
			isLost(t, context.Cause(ctx), baton.LossReleased)
			isLost(t, h.Check(), baton.LossReleased)
			return result
		})
		isLost(t, err, baton.LossReleased)
		equal(t, errors.Is(err, context.Canceled), result != nil)
	}
}

func TestALossIsDetectedWithoutTheWatchStream(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/watch", hang)
	c := p.client(t, unhurried)

	released := must(c.Lock(ctx, "a"))(t)
	s.Revoke(released)
	isLost(t, released.Release(ctx), baton.LossReleased)

	writing := must(c.Lock(ctx, "b"))(t)
	s.Revoke(writing)
	isLost(t, writing.Put(ctx, "k", []byte("v")), baton.LossReleased)
	is(t, context.Cause(writing.Context()), baton.ErrLost)
	is(t, errorOf(c.Get(ctx, "k")), baton.ErrNotFound)
}

func TestAFencedWriteFailsAfterAnUnnoticedLossOfAnEnclosingHold(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/watch", hang)
	c := p.client(t, unhurried)
	outer := must(c.Lock(ctx, "a"))(t)
	inner := must(c.Lock(outer.Context(), "b"))(t)
	s.Revoke(outer)
	is(t, inner.Put(ctx, "k", nil), baton.ErrLost)
	is(t, errorOf(c.Get(ctx, "k")), baton.ErrNotFound)
}

func TestTheReleaseOfAnEnclosingHoldIsNotALoss(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{})
	outer := must(c.Lock(ctx, "a"))(t)
	inner := must(c.Lock(outer.Context(), "b"))(t)
	p.once("/v3/kv/txn", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		_ = outer.Release(ctx)
		forward.ServeHTTP(w, r)
	})
	ok(t, inner.Put(ctx, "k", nil))
	ok(t, inner.Release(ctx))
}

func TestALossReachesAnotherClientsHoldThroughAReleasedOne(t *testing.T) {
	ctx, s := start(t)
	outer := must(s.Client.Lock(ctx, "a"))(t)
	middle := must(s.Client.Lock(outer.Context(), "b"))(t)
	inner := must(s.NewClient(baton.Options{}).Lock(middle.Context(), "c"))(t)
	ok(t, middle.Release(ctx))
	s.Revoke(outer)
	receive(t, inner.Context().Done())
	isLost(t, inner.Release(ctx), baton.LossReleased)
}

func TestNestingTheSameLockIsADeadlock(t *testing.T) {
	ctx, s := start(t)
	c := s.Client
	ok(t, c.WithLock(ctx, "a", func(ctx context.Context, _ *baton.Hold) error {
		return c.WithLock(ctx, "b", func(ctx context.Context, _ *baton.Hold) error {
			is(t, c.WithLock(ctx, "a", nothing), baton.ErrDeadlock)
			is(t, errorOf(c.Lock(ctx, "b")), baton.ErrDeadlock)
			return nil
		})
	}))
}

func TestADeadlockBetweenClientsIsDetected(t *testing.T) {
	ctx, s := start(t)
	other := s.NewClient(baton.Options{})
	a, b := must(s.Client.Lock(ctx, "a"))(t), must(other.Lock(ctx, "b"))(t)
	first := async(func() error { return s.Client.WithLock(a.Context(), "b", nothing) })
	awaitLine(t, s, "b", 2)

	is(t, other.WithLock(b.Context(), "a", nothing), baton.ErrDeadlock)
	ok(t, b.Release(ctx))
	ok(t, receive(t, first))
}

func TestReadersShareALockAndExcludeAWriter(t *testing.T) {
	ctx, s := start(t)
	must(s.Client.TryLock(ctx, "a", baton.Shared()))(t)
	must(s.Client.TryLock(ctx, "a", baton.Shared()))(t)
	is(t, errorOf(s.Client.TryLock(ctx, "a")), baton.ErrBusy)
}

func TestAlsoAcquiresAllLocksOrNone(t *testing.T) {
	ctx, s := start(t)
	h := must(s.Client.Lock(ctx, "a", baton.Also("b"), baton.Value("mine")))(t)
	equal(t, line(t, s, "b")[0].Value, "mine")
	is(t, errorOf(s.Client.TryLock(ctx, "c", baton.Also("b"))), baton.ErrBusy)
	equal(t, len(line(t, s, "c")), 0)
	ok(t, h.Put(ctx, "k", nil))
}

func TestASemaphoreAdmitsItsLimit(t *testing.T) {
	ctx, s := start(t)
	semaphore := s.Client.Semaphore("s", 3)
	must(semaphore.Acquire(ctx, baton.Permits(2)))(t)
	is(t, errorOf(semaphore.TryAcquire(ctx, baton.Permits(2))), baton.ErrBusy)
	is(t, errorOf(semaphore.Acquire(ctx, baton.Permits(4))), baton.ErrConflict)
	ok(t, semaphore.With(ctx, nothing))
	ok(t, semaphore.SetLimit(ctx, 4))
	must(semaphore.TryAcquire(ctx, baton.Permits(2)))(t)
}

func TestASemaphoreWarnsOnceOfAnotherLimitButNotOfItsOwnChange(t *testing.T) {
	ctx, s := start(t)
	lines, logger := newLog()
	c := s.NewClient(baton.Options{TTL: time.Hour, Logger: logger})
	semaphore := c.Semaphore("uploads", 3)
	ok(t, semaphore.SetLimit(ctx, 10))
	ok(t, semaphore.With(ctx, nothing))
	equal(t, len(lines), 0)
	for range 2 {
		ok(t, c.Semaphore("uploads", 1).With(ctx, nothing))
	}
	equal(t, len(lines), 1)
	contains(t, <-lines, "uploads")
}

func TestAWaiterFailsWhenTheLimitDropsBelowItsPermits(t *testing.T) {
	ctx, s := start(t)
	semaphore := s.Client.Semaphore("s", 3)
	must(semaphore.Acquire(ctx))(t)
	waiter := async(func() error { return errorOf(semaphore.Acquire(ctx, baton.Permits(3))) })
	eventually(t, "the request waits", func() bool {
		var response struct{ Places []place }
		post(t, s, "/v1/line", `{"semaphore": "s"}`, &response)
		return len(response.Places) == 2
	})
	ok(t, semaphore.SetLimit(ctx, 2))
	is(t, receive(t, waiter), baton.ErrConflict)
}

func TestInvalidAcquisitionsAreRejected(t *testing.T) {
	ctx, s := start(t)
	c := s.Client
	for i, err := range []error{
		errorOf(c.Lock(ctx, "")),
		errorOf(c.Lock(ctx, "a/")),
		errorOf(c.Lock(ctx, "\xff")),
		errorOf(c.Lock(ctx, "a", baton.Also("\xff"))),
		errorOf(c.Lock(ctx, "a", baton.Permits(2))),
		errorOf(c.Semaphore("s", 0).Acquire(ctx)),
		errorOf(c.Semaphore("s", 1).Acquire(ctx, baton.Permits(0))),
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) { is(t, err, baton.ErrInvalid) })
	}
}

func TestARequestToReleaseIsAdvisory(t *testing.T) {
	ctx, s := start(t)
	h := must(s.Client.Lock(ctx, "a"))(t)
	post(t, s, "/v1/ask-to-release", `{"lock": "a", "reason": "deploy"}`, nil)
	receive(t, h.ReleaseRequested())
	equal(t, h.ReleaseReason(), "deploy")
	ok(t, h.Check())
}

func TestFencedPutsIntoTheOwnWaitQueueAreInvalid(t *testing.T) {
	ctx, s := start(t)
	h := must(s.Client.Lock(ctx, "orders/42", baton.Also("stock")))(t)
	is(t, h.Put(ctx, "orders/42/status", nil), baton.ErrInvalid)
	is(t, h.Write(ctx, baton.PutOp("other", nil), baton.PutOp("stock/count", nil)), baton.ErrInvalid)
	is(t, must(s.Client.Election("e").Campaign(ctx, "me"))(t).Put(ctx, "e/state", nil), baton.ErrInvalid)
	ok(t, h.Write(ctx, baton.PutOp("orders/421", nil), baton.DeleteOp("orders/42/status")))
}

func TestFencedWritesPassAWriteGuard(t *testing.T) {
	ctx, s := start(t)
	c := s.Client
	must(c.Put(ctx, "data/old", nil))(t)
	post(t, s, "/v1/guard/add", `{"prefix": "data/", "lock": "a"}`, nil)
	equal(t, details(t, errorOf(c.Put(ctx, "data/new", nil))).Reason, "NOT_HELD")

	h := must(c.Lock(ctx, "a"))(t)
	ok(t, h.Write(ctx, baton.PutOp("data/new", []byte("v")), baton.DeleteOp("data/old")))
	equal(t, string(must(c.Get(ctx, "data/new"))(t).Value), "v")
	ok(t, h.Delete(ctx, "data/new"))
	for kv := range c.List(ctx, "data/") {
		t.Errorf("key %q was not deleted", kv.Key)
	}
}
