package baton_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/batontest"
)

// suspendable is a client whose session a test can suspend without letting its lease expire.
type suspendable struct {
	*baton.Client
	t     *testing.T
	proxy *proxy
}

func newSuspendable(t *testing.T, s *batontest.Server, grace time.Duration) suspendable {
	return suspendableWith(t, s, baton.Options{SessionGrace: grace})
}

func suspendableWith(t *testing.T, s *batontest.Server, options baton.Options) suspendable {
	p := newProxy(t, s)
	options.TTL = shortTTL
	c := p.client(t, options)
	ok(t, c.WithLock(t.Context(), "opens the session", func(context.Context, *baton.Hold) error {
		keepAlive(t, s.Endpoint, line(t, s, "opens the session")[0].Session)
		return nil
	}))
	return suspendable{c, t, p}
}

func (c suspendable) suspend() {
	c.proxy.set("/v1/session/renew", badGateway)
	eventually(c.t, "the session is suspended", func() bool { return c.State() == baton.StateSuspended })
}

func (c suspendable) heal() {
	c.proxy.set("/v1/session/renew", nil)
	eventually(c.t, "the session is not suspended", func() bool { return c.State() != baton.StateSuspended })
}

func TestASuspendedHoldIsInvalidUntilItIsResumed(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	h := must(c.Lock(ctx, "a"))(t)
	before := h.Context()
	c.suspend()
	isLost(t, context.Cause(before), baton.LossSuspended)
	c.heal()
	isLost(t, h.Put(ctx, "k", nil), baton.LossSuspended)

	after := must(h.Resume())(t)
	ok(t, h.Put(after, "k", nil))
	is(t, before.Err(), context.Canceled)
	ok(t, h.Release(ctx))
}

func TestWorkThatOnlyWatchesItsContextEndsAsAfterALoss(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	is(t, c.WithLock(ctx, "a", func(ctx context.Context, _ *baton.Hold) error {
		c.suspend()
		receive(t, ctx.Done())
		return nil
	}), baton.ErrLost)
	awaitLine(t, s, "a", 0)
}

func TestAHoldDoesNotResumeAfterAnUnnoticedForcedRelease(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	c.proxy.set("/v1/session/watch", hang)
	c.proxy.CloseClientConnections()
	h := must(c.Lock(ctx, "a"))(t)
	c.suspend()
	s.Revoke(h)
	c.proxy.set("/v1/session/renew", reply(200, `{"safe_ms": 2700}`))
	isLost(t, errorOf(h.Resume()), baton.LossReleased)
}

func TestAHoldDoesNotResumeInAnotherIncarnation(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	h := must(c.Lock(ctx, "a"))(t)
	c.suspend()
	c.proxy.set("/v1/session/renew", func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		respond(200, `{"safe_ms": 2700, "cluster_incarnation": "1"}`)(w, r)
	})
	isLost(t, errorOf(h.Resume()), baton.LossSessionExpired)
}

func TestTheEndOfTheGracePeriodIsALoss(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Second)
	h := must(c.Lock(ctx, "a"))(t)
	c.proxy.set("/v1/session/renew", badGateway)
	receive(t, h.Context().Done())
	isLost(t, errorOf(h.Resume()), baton.LossRenewalFailed)
}

func TestAHoldThatIsNeitherResumedNorReleasedEndsWithTheGracePeriod(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, shortTTL)
	h := must(c.Lock(ctx, "a"))(t)
	c.proxy.set("/v1/session/renew", badGateway)
	receive(t, h.Context().Done())
	c.heal()
	awaitLine(t, s, "a", 0)
	is(t, errorOf(h.Resume()), baton.ErrLost)
}

func TestANestedHoldDoesNotResume(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	outer := must(c.Lock(ctx, "a"))(t)
	inner := must(c.Lock(outer.Context(), "b"))(t)
	c.suspend()
	c.heal()
	resumed := must(outer.Resume())(t)
	is(t, errorOf(inner.Resume()), baton.ErrLost)
	is(t, inner.Release(ctx), baton.ErrLost)
	ok(t, c.WithLock(resumed, "b", nothing))
}

func TestAWaiterKeepsItsPositionButIsNotGrantedWhileSuspended(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	holder := must(s.Client.Lock(ctx, "a"))(t)
	var token int64
	var state baton.State
	waiter := async(func() error {
		return c.WithLock(ctx, "a", func(_ context.Context, h *baton.Hold) error {
			token, state = h.Token(), c.State()
			return nil
		})
	})
	awaitLine(t, s, "a", 2)
	position := must(s.Client.LockStatus(ctx, "a"))(t).Waiters[0].Token
	c.suspend()
	ok(t, holder.Release(ctx))
	is(t, c.WithLock(ctx, "b", nothing, baton.Timeout(time.Millisecond)), baton.ErrUnavailable)
	c.heal()
	ok(t, receive(t, waiter))
	equal(t, token, position)
	equal(t, state == baton.StateSuspended, false)
}

func TestAGrantThatARenewalReportsAfterASuspensionIsConfirmed(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	c.proxy.set("/v1/session/watch", hang)
	c.proxy.CloseClientConnections()
	holder := must(s.Client.Lock(ctx, "a"))(t)
	waiter := async(func() error { return c.WithLock(ctx, "a", nothing) })
	awaitLine(t, s, "a", 2)
	c.suspend()
	ok(t, holder.Release(ctx))
	// Only a confirmation meets this refusal.
	c.proxy.set("/v1/session/acquire", reply(http.StatusRequestEntityTooLarge, ""))
	c.heal()
	is(t, receive(t, waiter), baton.ErrInvalid)
}

func TestACandidateLeadsAgainWithTheSameToken(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	changes := make(chan bool, 8)
	candidate := c.Election("e").Candidate(ctx, "v", func(isLeader bool) { changes <- isLeader }, baton.CandidatePriority(1))
	token := must(candidate.WaitForLeadership(ctx))(t).Token()
	c.suspend()
	equal(t, []bool{receive(t, changes), receive(t, changes), candidate.IsLeader()}, []bool{true, false, false})
	c.heal()
	equal(t, receive(t, changes), true)
	equal(t, must(candidate.WaitForLeadership(ctx))(t).Token(), token)
}

func TestACandidateThatResignsWhileSuspendedGivesUpItsToken(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	candidate := c.Election("e").Candidate(ctx, "v", nil)
	token := must(candidate.WaitForLeadership(ctx))(t).Token()
	c.suspend()
	candidate.Resign(ctx)
	c.heal()
	equal(t, must(candidate.WaitForLeadership(ctx))(t).Token() > token, true)
}

func TestCloseEndsTheWaitForTheVerdict(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	h := must(c.Lock(ctx, "a"))(t)
	c.suspend()
	verdict := async(func() error { return errorOf(h.Resume()) })
	ok(t, c.Close())
	is(t, receive(t, verdict), baton.ErrLost)
}

func TestASuspensionStopsJobsAndShardsAndTheyStartAgain(t *testing.T) {
	ctx, s := start(t)
	c := newSuspendable(t, s, time.Hour)
	running := make(chan context.Context, 8)
	run := func(ctx context.Context) error {
		running <- ctx
		<-ctx.Done()
		return ctx.Err()
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	must(c.Queue("q").Push(ctx, "job"))(t)
	go baton.Work(ctx, c.Queue("q"), func(ctx context.Context, _ *baton.Job[string]) error { return run(ctx) }, baton.Grace(time.Millisecond))
	go c.Shards("g", baton.ShardCount(1)).Run(ctx, baton.ShardWorker{}, func(ctx context.Context, _ *baton.Shard) error { return run(ctx) })
	first, second := receive(t, running), receive(t, running)
	c.suspend()
	receive(t, first.Done())
	receive(t, second.Done())
	c.heal()
	receive(t, running)
	receive(t, running)
}
