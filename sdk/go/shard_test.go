package baton_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"baton.example/baton"
)

// shardProbe is a running worker whose handlers report their shard, and return only after finish.
type shardProbe struct {
	shards       chan *baton.Shard
	finish, stop func()
	result       <-chan error
}

func runShards(ctx context.Context, t *testing.T, group *baton.ShardGroup, worker baton.ShardWorker) *shardProbe {
	finished := make(chan struct{})
	p := &shardProbe{shards: make(chan *baton.Shard, 200), finish: sync.OnceFunc(func() { close(finished) })}
	ctx, p.stop = context.WithCancel(ctx)
	t.Cleanup(p.finish)
	p.result = async(func() error {
		return group.Run(ctx, worker, func(ctx context.Context, shard *baton.Shard) error {
			p.shards <- shard
			<-finished
			<-ctx.Done()
			return context.Cause(ctx)
		})
	})
	return p
}

func (p *shardProbe) awaitSuccessor(t *testing.T, old *baton.Shard) {
	t.Helper()
	equal(t, receive(t, p.shards).Token() > old.Token(), true)
}

func awaitShardLoss(t *testing.T, shard *baton.Shard, code baton.LossCode) {
	t.Helper()
	receive(t, shard.Ownership().Done())
	isLost(t, shard.Check(), code)
}

func TestShardOfMatchesTheDocumentedVectors(t *testing.T) {
	for key, want := range map[string][]string{"": {"0", "17", "14284"}, "orders/42": {"0", "50", "4903"}, "Zürich": {"0", "13", "1028"}} {
		equal(t, []string{baton.ShardOf(key, 1), baton.ShardOf(key, 64), baton.ShardOf(key, 20_000)}, want)
	}
}

func TestShardHandoffWaitsForTheHandlerWhoseWritesStillWork(t *testing.T) {
	ctx, s := start(t)
	group := newClient(t, baton.Options{Endpoints: []string{s.Endpoint}}).Shards("g", baton.ShardCount(1))
	old := runShards(ctx, t, group, baton.ShardWorker{})
	shard := receive(t, old.shards)
	next := runShards(ctx, t, group, baton.ShardWorker{})
	old.stop()
	eventually(t, "the handoff begins", func() bool { return shard.Check() != nil })
	is(t, shard.Check(), baton.ErrHandoff)
	ok(t, shard.Put(shard.Ownership(), "checkpoint", nil))
	equal(t, must(group.Owner(ctx, "0"))(t).Token, shard.Token())
	old.finish()
	ok(t, receive(t, old.result))
	next.awaitSuccessor(t, shard)
	is(t, shard.Put(ctx, "late", nil), baton.ErrLost)
}

func TestShardsFollowWeightsAndCloseReleasesThem(t *testing.T) {
	ctx, s := start(t)
	c := newClient(t, baton.Options{Endpoints: []string{s.Endpoint}})
	group := newClient(t, baton.Options{Endpoints: []string{s.Endpoint}}).Shards("g")
	equal(t, must(group.Configure(ctx, baton.ShardCount(64)))(t), true)
	view := must(baton.NewView(group.Watch(ctx)))(t)
	runShards(ctx, t, c.Shards("g"), baton.ShardWorker{ID: "a", Address: "a:1"}).finish()
	runShards(ctx, t, c.Shards("g"), baton.ShardWorker{ID: "b", Address: "b:1", Weight: 3}).finish()
	eventually(t, "the group is balanced", func() bool {
		w := must(group.Info(ctx))(t).Workers
		return len(w) == 2 && w[0].Shards == 16 && w[1].Shards == 48
	})
	owner := must(group.OwnerOf(ctx, "orders/42"))(t)
	equal(t, []string{owner.Shard, owner.Address}, []string{"50", owner.Worker + ":1"})
	eventually(t, "the view has the owner", func() bool {
		seen, _ := view.Current().OwnerOf("orders/42")
		return seen == *owner
	})
	is(t, group.Delete(ctx), baton.ErrConflict)
	ok(t, c.Close())
	eventually(t, "the view has no owner", func() bool { return len(view.Current().ByShard) == 0 })
	ok(t, group.Delete(ctx))
}

func TestShardIsRevokedAfterTheDrainTimeout(t *testing.T) {
	ctx, s := start(t)
	c := newClient(t, baton.Options{Endpoints: []string{s.Endpoint}})
	group := c.Shards("g", baton.ShardNames("eu"), baton.DrainTimeout(100*time.Millisecond))
	p := runShards(ctx, t, group, baton.ShardWorker{ID: "a"})
	shard := receive(t, p.shards)
	equal(t, must(group.Drain(ctx, "a"))(t), true)
	awaitShardLoss(t, shard, baton.LossRevoked)
	must(group.Undrain(ctx, "a"))(t)
	p.finish()
	p.awaitSuccessor(t, shard)
}

func TestShardWorkerRejoinsButRunsOneHandlerPerShard(t *testing.T) {
	ctx, s := start(t)
	group := newClient(t, baton.Options{Endpoints: []string{s.Endpoint}}).Shards("g", baton.ShardCount(1))
	p := runShards(ctx, t, group, baton.ShardWorker{})
	shard := receive(t, p.shards)
	var info struct{ Workers []place }
	post(t, s, "/v1/shards/get", `{"group": "g"}`, &info)
	revokeSession(t, s, info.Workers[0].Session)
	awaitShardLoss(t, shard, baton.LossSessionExpired)
	eventually(t, "the shard is granted again", func() bool { return must(group.Owner(ctx, "0"))(t) != nil })
	time.Sleep(300 * time.Millisecond)
	equal(t, len(p.shards), 0)
	p.finish()
	p.awaitSuccessor(t, shard)
}

func TestShardExpiresWithoutSyncsAlthoughTheSessionLives(t *testing.T) {
	ctx, s := start(t)
	proxy := newProxy(t, s)
	p := runShards(ctx, t, proxy.client(t, baton.Options{TTL: shortTTL}).Patient().Shards("g", baton.ShardCount(1)), baton.ShardWorker{})
	p.finish()
	shard := receive(t, p.shards)
	proxy.set("/v1/shards/sync", hang)
	awaitShardLoss(t, shard, baton.LossRenewalFailed)
	proxy.set("/v1/shards/sync", nil)
	p.awaitSuccessor(t, shard)
	equal(t, proxy.count("/v1/session/open"), 1)
}

func TestShardHandlerRestartsAfterAPanicAndAFailedRelease(t *testing.T) {
	ctx, s := start(t)
	proxy, tokens := newProxy(t, s), make(chan int64, 100)
	proxy.once("/v1/shards/release", badGateway)
	group := proxy.client(t, baton.Options{}).Shards("g", baton.ShardCount(1))
	async(func() error {
		return group.Run(ctx, baton.ShardWorker{}, func(_ context.Context, shard *baton.Shard) error {
			tokens <- shard.Token()
			panic("broken")
		})
	})
	first := receive(t, tokens)
	equal(t, receive(t, tokens) > first, true)
}

func awaitShardFailure(ctx context.Context, t *testing.T, group *baton.ShardGroup, worker, text string) {
	t.Helper()
	eventually(t, "the group lists the failure", func() bool {
		return slices.ContainsFunc(must(group.Info(ctx))(t).Failures, func(f baton.ShardFailure) bool { return f.Worker == worker && f.Error == text })
	})
}

func TestFailingShardHandlers(t *testing.T) {
	ctx, s := start(t)
	t.Run("a shard leaves the worker whose handler panics", func(t *testing.T) {
		group := s.Client.Shards("panics")
		must(group.Configure(ctx, baton.ShardCount(1)))(t)
		async(func() error {
			return group.Run(ctx, baton.ShardWorker{ID: "bad"}, func(context.Context, *baton.Shard) error { panic("broken \xff") })
		})
		awaitShardFailure(ctx, t, group, "bad", "panic: broken ?")
		receive(t, runShards(ctx, t, s.Client.Shards("panics"), baton.ShardWorker{}).shards)
	})
	t.Run("a hung handler loses its shard and does not block the next grant", func(t *testing.T) {
		group := s.Client.Shards("hangs", baton.ShardCount(1))
		p := runShards(ctx, t, group, baton.ShardWorker{ID: "a", StallTimeout: 100 * time.Millisecond})
		awaitShardLoss(t, receive(t, p.shards), baton.LossTimeLimit)
		awaitShardFailure(ctx, t, group, "a", "the handler of an earlier ownership is still running")
		equal(t, len(p.shards), 0)
	})
	t.Run("a heartbeat restarts the stall timeout", func(t *testing.T) {
		shard := receive(t, runShards(ctx, t, s.Client.Shards("beats", baton.ShardCount(1)), baton.ShardWorker{StallTimeout: 3 * time.Second}).shards)
		eventually(t, "the time left grows", func() bool {
			before := shard.TimeLeft()
			shard.Heartbeat()
			return shard.TimeLeft() > before
		})
	})
}

func TestShardWorkerEndsWhenItIsReplaced(t *testing.T) {
	ctx, s := start(t)
	options, worker := baton.Options{Endpoints: []string{s.Endpoint}}, baton.ShardWorker{ID: "a"}
	group := newClient(t, options).Shards("g", baton.ShardCount(1))
	old := runShards(ctx, t, group, worker)
	old.finish()
	shard := receive(t, old.shards)
	is(t, receive(t, runShards(ctx, t, group, worker).result), baton.ErrConflict)
	next := runShards(ctx, t, newClient(t, options).Shards("g"), worker)
	isLost(t, receive(t, old.result), baton.LossReplaced)
	next.awaitSuccessor(t, shard)
}

func TestShardWorkerRefusesBadArguments(t *testing.T) {
	ctx, s := start(t)
	c := newClient(t, baton.Options{Endpoints: []string{s.Endpoint}})
	run := func(worker baton.ShardWorker, options ...baton.ShardOption) error {
		return receive(t, runShards(ctx, t, c.Shards("g", options...), worker).result)
	}
	is(t, run(baton.ShardWorker{}), baton.ErrNotFound)
	is(t, run(baton.ShardWorker{}, baton.ShardCount(0)), baton.ErrInvalid)
	is(t, run(baton.ShardWorker{}, baton.ShardCount(20_001)), baton.ErrInvalid)
	is(t, run(baton.ShardWorker{}, baton.ShardCount(1), baton.DrainTimeout(-time.Second)), baton.ErrInvalid)
	is(t, run(baton.ShardWorker{StallTimeout: 60}, baton.ShardCount(1)), baton.ErrInvalid)
	is(t, run(baton.ShardWorker{Weight: -1}, baton.ShardCount(1)), baton.ErrInvalid)
}

func TestShardHandlerCanCloseItsClient(t *testing.T) {
	ctx, s := start(t)
	c := newClient(t, baton.Options{Endpoints: []string{s.Endpoint}})
	closeClient := func(ctx context.Context, _ *baton.Shard) error {
		go c.Close()
		<-ctx.Done()
		return nil
	}
	ok(t, receive(t, async(func() error { return c.Shards("g", baton.ShardCount(1)).Run(ctx, baton.ShardWorker{}, closeClient) })))
}
