package baton_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"baton.example/baton"
)

func TestCapabilitiesListTheSessionRoutes(t *testing.T) {
	ctx, s := start(t)
	capabilities := must(s.Client.Capabilities(ctx))(t)
	contains(t, fmt.Sprint(capabilities.Paths), "/v1/session/open")
	equal(t, capabilities.Supports(capabilities.Features[0]), true)
	equal(t, capabilities.MinTTL > 0 && capabilities.MaxRequestBytes > 0, true)
}

func TestKeysRoundTripBinaryData(t *testing.T) {
	ctx, s := start(t)
	c := s.Client
	revision := must(c.Put(ctx, "k\xff", []byte{0, 255}))(t)
	equal(t, must(c.Get(ctx, "k\xff"))(t), baton.KeyValue{Key: "k\xff", Value: []byte{0, 255}, Revision: revision})
	equal(t, must(c.Delete(ctx, "k\xff"))(t), true)
	equal(t, must(c.Delete(ctx, "k\xff"))(t), false)
	is(t, errorOf(c.Get(ctx, "k\xff")), baton.ErrNotFound)
}

func TestCompareAndSwapRequiresTheCurrentRevision(t *testing.T) {
	ctx, s := start(t)
	c := s.Client
	revision := must(c.Put(ctx, "k", []byte("a")))(t)
	equal(t, must(c.CompareAndSwap(ctx, "k", 0, []byte("b")))(t), false)
	equal(t, must(c.CompareAndSwap(ctx, "k", revision, []byte("c")))(t), true)
	equal(t, must(c.CompareAndSwap(ctx, "k", revision, []byte("d")))(t), false)
	equal(t, string(must(c.Get(ctx, "k"))(t).Value), "c")
}

func TestListReadsAllPagesAtOneRevision(t *testing.T) {
	ctx, s := start(t)
	h := must(s.Client.Lock(ctx, "writer"))(t)
	var want, got []string
	for batch := range 6 {
		var ops []baton.Op
		for i := range 100 {
			key := fmt.Sprintf("p\xff%d%02d", batch, i)
			want, ops = append(want, key), append(ops, baton.PutOp(key, nil))
		}
		ok(t, h.Write(ctx, ops...))
	}
	must(s.Client.Put(ctx, "q", nil))(t)
	for kv, err := range s.Client.List(ctx, "p\xff") {
		ok(t, err)
		if got = append(got, kv.Key); len(got) == 1 {
			ok(t, h.Delete(ctx, want[len(want)-1]))
		}
	}
	equal(t, got, want)
}

func TestAViewKeepsItsValuesThroughAnOutage(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	must(s.Client.Put(ctx, "app/level", []byte("info")))(t)
	following, cancel := context.WithCancel(ctx)
	defer cancel()
	view := must(baton.NewView(p.client(t, baton.Options{}).Config(following, "app/")))(t)

	p.set("/v1/follow", badGateway)
	p.CloseClientConnections()
	must(s.Client.Put(ctx, "app/level", []byte("debug")))(t)
	eventually(t, "the stream has failed to reopen", func() bool { return p.count("/v1/follow") > 2 })
	equal(t, view.Current().Values, map[string]string{"level": "info"})

	p.set("/v1/follow", nil)
	eventually(t, "the change arrives", func() bool { return view.Current().Values["level"] == "debug" })
	cancel()
	eventually(t, "the view ends", func() bool { return view.Err() != nil })
	is(t, view.Err(), context.Canceled)
	is(t, errorOf(baton.NewView(s.Client.Config(ctx, ""))), baton.ErrInvalid)
}

func TestACounterKeepsAll64Bits(t *testing.T) {
	ctx, s := start(t)
	counter := s.Client.Counter("c")
	equal(t, must(counter.Get(ctx))(t), 0)
	equal(t, must(counter.Add(ctx, math.MaxInt64))(t), math.MaxInt64)
	equal(t, must(counter.Add(ctx, -1))(t), math.MaxInt64-1)
	equal(t, must(counter.Get(ctx))(t), math.MaxInt64-1)
}

func TestABarrierBlocksWhileItIsClosed(t *testing.T) {
	ctx, s := start(t)
	barrier := s.Client.Barrier("b")
	ok(t, barrier.Close(ctx))
	waiter := async(func() error { return barrier.Wait(ctx) })
	short, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	is(t, barrier.Wait(short), baton.ErrBusy)
	equal(t, len(waiter), 0)
	ok(t, barrier.Open(ctx))
	ok(t, receive(t, waiter))
}

func TestALatchOpensAfterDistinctArrivals(t *testing.T) {
	ctx, s := start(t)
	latch := s.Client.Latch("l", 2)
	waiter := async(func() error { return latch.Wait(ctx) })
	equal(t, must(latch.Arrive(ctx, "a"))(t), 1)
	equal(t, must(latch.Arrive(ctx, "a"))(t), 1)
	is(t, errorOf(s.Client.Latch("l", 3).Arrive(ctx, "")), baton.ErrConflict)
	equal(t, len(waiter), 0)
	equal(t, must(latch.Arrive(ctx, ""))(t), 0)
	ok(t, receive(t, waiter))
	ok(t, latch.Reset(ctx))
	equal(t, must(latch.Arrive(ctx, "a"))(t), 1)
}

func TestARateLimiterRefusesPermitsThatComeTooLate(t *testing.T) {
	ctx, s := start(t)
	limiter := s.Client.RateLimiter("r", baton.Rate{Limit: 2, Period: 2 * time.Hour})
	ok(t, limiter.TryAcquire(ctx, 2))
	for _, err := range []error{limiter.TryAcquire(ctx, 1), limiter.Acquire(ctx, 1)} {
		is(t, err, baton.ErrBusy)
		equal(t, details(t, err).RetryAfter.Round(time.Hour), time.Hour)
	}
	is(t, limiter.Acquire(ctx, 3), baton.ErrInvalid)
}

func TestARateLimiterWaitsForPermits(t *testing.T) {
	ctx, s := start(t)
	limiter := s.Client.RateLimiter("r", baton.Rate{Limit: 2, Burst: 1})
	started := time.Now()
	for range 3 {
		ok(t, limiter.Acquire(ctx, 1))
	}
	equal(t, time.Since(started) >= time.Second, true)
}

func TestStatusListsTheHoldersThatAReleaseRequestReaches(t *testing.T) {
	ctx, s := start(t)
	semaphore := s.NewClient(baton.Options{Label: "me"}).Semaphore("s", 3)
	h := must(semaphore.Acquire(ctx, baton.Permits(2), baton.Value("v")))(t)
	status := must(semaphore.Status(ctx))(t)
	holder := baton.Participant{Token: h.Token(), Session: status.Holders[0].Session, Value: "v", Label: "me", Permits: 2}
	equal(t, status, baton.LockStatus{Holders: []baton.Participant{holder}, Limit: 3})
	equal(t, must(semaphore.AskToRelease(ctx, "deploy"))(t), 1)
	receive(t, h.ReleaseRequested())
}

func TestAScheduleIsStoredPausedAndDeleted(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	schedule := baton.Schedule{
		Name: "n", Cron: "@daily", TimeZone: "UTC", Payload: []byte("p"), Priority: new(int), Missed: baton.MissedAll, Overlap: baton.OverlapForbid,
	}
	equal(t, must(q.SetSchedule(ctx, schedule))(t).NextRun.IsZero(), false)
	must(q.PauseSchedule(ctx, "n"))(t)
	equal(t, pull(t, q.Schedules(ctx))(), baton.ScheduleStatus{Schedule: schedule, Paused: true})
	equal(t, must(q.ResumeSchedule(ctx, "n"))(t).Paused, false)
	equal(t, must(q.DeleteSchedule(ctx, "n"))(t), true)
	ok(t, firstError(q.Schedules(ctx)))
}
