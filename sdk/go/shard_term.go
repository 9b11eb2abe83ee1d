package baton

import (
	"cmp"
	"context"
	"maps"
	"sync"
)

// shardReleaseBatch is the maximum number of shards that one call releases.
const shardReleaseBatch = 1000

type shardKey struct {
	shard string
	token int64
}

// shardTerm is one membership of a worker, with the ownerships that it is granted.
type shardTerm struct {
	w          *shardRunner
	s          *session
	membership *Hold
	handlers   sync.WaitGroup
	// syncing ends with the session, or once the worker has left and released everything.
	syncing     context.Context
	stopSyncing context.CancelFunc
	// extended wakes enforceDeadline.
	extended chan struct{}
	// releasing makes concurrent releases share a call.
	releasing sync.Mutex

	// The session's mutex guards these fields.
	// listed includes finished ownerships, which must not start again while the server lists them.
	listed   map[shardKey]*Shard
	deadline instant
	leaving  bool
	// left is set once a sync has shown that the worker is no member, after which it is granted nothing.
	left bool
	// unfinished counts the ownerships that are not released yet.
	unfinished int
	// unreleased groups the pending releases by the error to report, which is empty for a handoff.
	unreleased map[string][]object
}

type shardSyncResponse struct {
	Shards    []listedShard
	Version   uint64 `json:",string"`
	Unchanged bool
	IsMember  bool  `json:"is_member"`
	Safe      int64 `json:"safe_ms"`
}

// serveTerm returns once the worker has left or the session has ended, and all handlers have returned.
func (w *shardRunner) serveTerm(membership *Hold) {
	s := membership.s
	t := &shardTerm{w: w, s: s, membership: membership, extended: make(chan struct{}, 1), unreleased: map[string][]object{}}
	// A lost session must not be closed under the handlers.
	s.lock()
	s.users++
	s.unlock()

	t.syncing, t.stopSyncing = context.WithCancel(s.ctx)
	var helpers taskGroup
	helpers.start(t.enforceDeadline)
	helpers.start(t.leave)
	if err := t.sync(); err != nil {
		w.stop(err)
	}
	t.stopSyncing()
	s.lock()
	for _, shard := range t.listed {
		shard.expireLocked()
		shard.hold.loseLocked(lostError(LossRenewalFailed, "the ownership cannot be extended"))
	}
	s.unlock()
	helpers.close()
	t.handlers.Wait()

	s.lock()
	defer s.unlock()
	s.leaveLocked()
}

// leave waits for the end of the membership, and then hands off every shard.
func (t *shardTerm) leave() {
	select {
	case <-t.syncing.Done():
	case <-t.w.ctx.Done():
	case <-t.membership.ctx().Done():
	}
	if loss := t.membership.Check(); detailsOf(loss).Code == LossReplaced {
		t.w.stop(loss)
	}
	// Leaving first keeps the released shards from being granted to this worker again.
	_ = t.membership.release(allowance)
	t.s.lock()
	defer t.s.unlock()
	t.leaving = true
	for _, shard := range t.listed {
		shard.handOff()
	}
	t.stopIfDoneLocked()
}

func (t *shardTerm) stopIfDoneLocked() {
	if t.leaving && t.left && t.unfinished == 0 {
		t.stopSyncing()
	}
}

// enforceDeadline signals the losses on time, even while a sync is blocked.
func (t *shardTerm) enforceDeadline() {
	for ctx := t.syncing; ctx.Err() == nil; {
		t.s.lock()
		deadline := t.deadline
		expired := deadline.remaining() <= 0
		if expired {
			for _, shard := range t.listed {
				shard.expireLocked()
			}
		}
		t.s.unlock()
		if !expired {
			sleepUntil(ctx, deadline)
			continue
		}
		select {
		case <-ctx.Done():
		case <-t.extended:
		}
	}
}

// sync returns nil once the worker has left and owns nothing, or the session has ended.
func (t *shardTerm) sync() error {
	wait := min(t.s.ttl/3, longPoll)
	body := object{"group": t.w.g.name, "session": t.s.id, "worker": t.w.worker.ID, "wait_ms": millis(wait)}
	req := request{path: "/v1/shards/sync", body: body, lane: laneLong, wait: wait, hedgeDelayMax: t.s.ttl / 5, persistent: true}
	// The response extends a deadline that is approaching, so only the first attempt waits.
	req.refresh = func(r *request) {
		r.body, r.wait = maps.Clone(r.body), 0
		delete(r.body, "wait_ms")
	}
	for failures := 0; ; {
		var response shardSyncResponse
		sent, err := t.s.call(t.syncing, req, &response)
		switch {
		case t.syncing.Err() != nil:
			return nil
		case err == nil:
			body["version"], failures = response.Version, 0
			t.apply(response, sent.add(fromMillis(response.Safe)))
		case isShardErrorFinal(err):
			return err
		default:
			sleep(t.s.ctx, backoff(failures))
			failures++
		}
	}
}

// apply starts, ends and extends ownerships.
func (t *shardTerm) apply(response shardSyncResponse, deadline instant) {
	t.s.lock()
	defer t.s.unlock()
	if !response.Unchanged {
		listed := make(map[shardKey]*Shard, len(response.Shards))
		for _, each := range response.Shards {
			key := shardKey{each.Shard, each.Token}
			shard, known := t.listed[key]
			if !known {
				shard = newShardLocked(context.WithoutCancel(t.w.ctx), t.s, t.w.enclosing, each, deadline)
			}
			if each.ReleaseRequested || t.leaving {
				shard.handOff()
			}
			if !known {
				t.startLocked(shard)
			}
			listed[key] = shard
			delete(t.listed, key)
		}
		for _, gone := range t.listed {
			gone.hold.loseLocked(lostError(LossRevoked, "the server has revoked the ownership"))
		}
		t.listed = listed
	}
	for _, shard := range t.listed {
		shard.extendLocked(deadline)
	}
	t.deadline = max(t.deadline, deadline)
	notify(t.extended)
	t.left = !response.IsMember
	t.stopIfDoneLocked()
}

func (t *shardTerm) startLocked(shard *Shard) {
	t.unfinished++
	t.handlers.Go(func() {
		defer t.finish()
		t.own(shard)
	})
}

func (t *shardTerm) finish() {
	t.s.lock()
	defer t.s.unlock()
	t.unfinished--
	t.stopIfDoneLocked()
}

// release ends an ownership once. failure is the reason that the worker gives the shard up, or "".
func (t *shardTerm) release(shard *Shard, failure string) {
	shard.released.Do(func() {
		_ = shard.hold.finish(lostError(LossReleased, "the shard has been released"))
		t.sendRelease(shard, cmp.Or(failure, shard.ownFault()))
	})
}

// sendRelease waits for the cluster until the session is suspended or lost.
// Concurrent releases with the same failure share a call.
func (t *shardTerm) sendRelease(shard *Shard, failure string) {
	t.s.lock()
	t.unreleased[failure] = append(t.unreleased[failure], object{"shard": shard.ID(), "fencing_token": shard.Token()})
	t.s.unlock()

	t.releasing.Lock()
	defer t.releasing.Unlock()
	t.s.lock()
	pending := t.unreleased[failure]
	size := min(len(pending), shardReleaseBatch)
	if t.unreleased[failure] = pending[size:]; size == len(pending) {
		delete(t.unreleased, failure)
	}
	t.s.unlock()
	if size == 0 {
		return
	}
	req := request{path: "/v1/shards/release", body: object{"group": t.w.g.name, "session": t.s.id, "shards": pending[:size]}}
	if failure != "" {
		req.body["error"] = failure
	}
	if t.s.deliver(shard.period, req, nil) != nil {
		// An outage is not the worker's failure, and must not make the server delay the shard.
		delete(req.body, "error")
		t.s.cleanUp(req)
	}
}
