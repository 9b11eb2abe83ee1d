package baton

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// The backoff before the release of a shard whose handler has returned without being asked to.
const (
	restartDelayMin = 500 * time.Millisecond
	restartDelayMax = 30 * time.Second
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
	// latest has the last ownership of each shard, which its successor waits for.
	latest        map[string]*Shard
	restartDelays map[string]time.Duration
}

// Run joins the group and calls handler in a goroutine for each shard that the worker owns. The handler's context is
// cancelled by a handoff or a loss, and the shard is released once the handler has returned. A handler that returns or
// panics without being asked to is logged, and its shard is granted again after a backoff.
//
// Run outlasts outages and session losses. When ctx ends or the client is closed, it hands off all shards and returns nil.
// It fails with [ErrLost] if another worker with the same ID has replaced this one, or if ctx carries a hold that is lost.
func (g *ShardGroup) Run(ctx context.Context, worker ShardWorker, handler func(context.Context, *Shard) error) error {
	if handler == nil {
		return newError(ErrInvalid, "the handler of shard group %q must not be nil", g.name)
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

	w := &shardRunner{g: g, worker: worker, handler: handler, latest: map[string]*Shard{}, restartDelays: map[string]time.Duration{}}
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

// enqueue returns the ownership whose handler must return before this one's starts, or nil.
func (w *shardRunner) enqueue(shard *Shard) (previous *Shard) {
	w.mu.Lock()
	defer w.mu.Unlock()
	previous, w.latest[shard.ID()] = w.latest[shard.ID()], shard
	return previous
}

func (w *shardRunner) dequeue(shard *Shard) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.latest[shard.ID()] == shard {
		delete(w.latest, shard.ID())
	}
	close(shard.done)
}

// handle runs the handler, and backs off if it ends without being asked to.
func (w *shardRunner) handle(shard *Shard) {
	work := &activity{kind: "shard", name: w.g.name + "/" + shard.ID(), owned: &shard.hold.ownership, goroutine: goroutineID()}
	if shard.Check() != nil || w.ctx.Err() != nil || !w.g.c.activities.begin(work) {
		<-shard.ctx.Done()
		return
	}
	defer w.g.c.activities.end(work)
	began := now()
	err := errors.New("the handler has exited its goroutine")
	defer func() {
		if value := recover(); value != nil {
			err = crashError(value)
		}
		asked := shard.Check()
		if errors.Is(asked, ErrLost) {
			w.log.Warn("baton: a shard is lost", "shard", shard.ID(), "error", asked)
		}
		expected := err == nil || errors.Is(err, ErrHandoff) || errors.Is(err, ErrLost) || errors.Is(err, context.Canceled)
		if asked == nil || !expected {
			w.log.Warn("baton: a shard's handler has ended unexpectedly", "shard", shard.ID(), "error", err)
		}
		sleep(shard.ctx, w.restartDelay(shard.ID(), asked != nil, time.Duration(now()-began)))
	}()
	err = w.handler(shard.ctx, shard)
}

// restartDelay doubles while the handler of a shard keeps ending early.
func (w *shardRunner) restartDelay(shard string, asked bool, ran time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if asked || ran >= restartDelayMax {
		delete(w.restartDelays, shard)
	}
	if asked {
		return 0
	}
	w.restartDelays[shard] = min(max(2*w.restartDelays[shard], restartDelayMin), restartDelayMax)
	return w.restartDelays[shard]
}
