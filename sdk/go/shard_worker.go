package baton

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"time"
)

// ShardWorker describes a worker of a shard group. The zero value is valid.
type ShardWorker struct {
	// ID identifies the worker in its group. A stable ID gets its shards back within the group's [RejoinDelay]. Default: a
	// temporary, random ID.
	ID string
	// Address is where routers reach the worker.
	Address string
	// Weight is the worker's share of the shards, relative to the others. Default: 1.
	Weight int
	// StallTimeout is how long a handler may run without calling [Shard.Heartbeat]. Its ownership is then lost with
	// [LossTimeLimit], and the shard moves. Default: unlimited. [ShardGroup.Info] does not report it.
	StallTimeout time.Duration
}

// shardWorkers has the client, the group and the ID of each running worker.
var shardWorkers sync.Map

// shardRunner is one call of [ShardGroup.Run].
type shardRunner struct {
	g         *ShardGroup
	worker    ShardWorker
	handler   func(context.Context, *Shard) error
	log       *slog.Logger
	enclosing enclosure
	// ctx ends when the worker begins to stop.
	ctx    context.Context
	cancel context.CancelFunc

	mu  sync.Mutex
	err error
	// running has a channel for each shard whose handler runs, which is closed when that handler returns.
	running map[string]chan struct{}
}

// Run joins the group and calls handler in a goroutine for each shard that the worker owns. The handler's context is
// cancelled by a handoff or a loss, and the shard is released once the handler has returned. A handler that returns or
// panics without being asked to is logged and reported to the server, which moves the shard to another worker if it can.
//
// Run outlasts outages and session losses. When ctx ends or the client is closed, it hands off all shards and returns nil.
// It fails with [ErrLost] if another worker with the same ID has replaced this one, or if ctx carries a hold that is lost.
func (g *ShardGroup) Run(ctx context.Context, worker ShardWorker, handler func(context.Context, *Shard) error) error {
	if handler == nil {
		return newError(ErrInvalid, "the handler of shard group %q must not be nil", g.name)
	}
	if worker.StallTimeout != 0 {
		if err := checkDuration("StallTimeout", worker.StallTimeout); err != nil {
			return err
		}
	}
	ctx, end, err := g.c.beginLoop(ctx, &activity{})
	if err != nil {
		return err
	}
	defer end()
	worker.ID = cmp.Or(worker.ID, "~"+rand.Text())
	// Two such workers would share the session, and therefore every ownership.
	identity := [3]any{g.c, g.name, worker.ID}
	if _, running := shardWorkers.LoadOrStore(identity, true); running {
		return newError(ErrConflict, "the client already runs worker %q in shard group %q", worker.ID, g.name)
	}
	defer shardWorkers.Delete(identity)

	w := &shardRunner{g: g, worker: worker, handler: handler, running: map[string]chan struct{}{}}
	w.enclosing = enclosureOf(ctx)
	w.log = g.c.t.log.With("shard_group", g.name, "worker", worker.ID)
	w.ctx, w.cancel = context.WithCancel(ctx)
	defer w.cancel()
	var terms taskGroup
	for membership := w.join(); membership != nil; membership = w.join() {
		over := make(chan struct{})
		terms.start(func() {
			defer close(over)
			w.serveTerm(membership)
		})
		// Handlers that outlive their session must not delay the next term.
		select {
		case <-over:
		case <-membership.s.ctx.Done():
		}
	}
	terms.close()
	return w.enclosing.explain(w.err)
}

// stop ends the worker with an error.
func (w *shardRunner) stop(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = cmp.Or(w.err, err)
	w.cancel()
}

func isShardErrorFinal(err error) bool {
	e := detailsOf(err)
	if e.Kind == ErrLost {
		return e.Code == LossReplaced
	}
	return e.Kind != nil && e.Kind != ErrUnavailable && e.Kind != ErrOutcomeUnknown
}

// join outlasts any outage. It returns nil once the worker is stopping.
func (w *shardRunner) join() *Hold {
	for failures := 0; w.ctx.Err() == nil; failures++ {
		var membership *Hold
		err := w.g.prepare(w.ctx)
		if err == nil {
			a := w.g.c.acquisition("shard_group", w.g.name)
			a.fields["worker"] = object{"id": w.worker.ID, "address": w.worker.Address, "weight": w.worker.Weight}
			membership, err = a.acquire(w.ctx, context.Background())
		}
		switch {
		case err == nil:
			return membership
		case w.ctx.Err() != nil:
		case isShardErrorFinal(err):
			w.stop(err)
		default:
			w.log.Warn("baton: cannot join the shard group; retrying", "error", err)
			sleep(w.ctx, backoff(failures))
		}
	}
	return nil
}
