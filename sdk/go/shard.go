package baton

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrHandoff means that a shard must move. The worker still owns it, so fenced writes work until the handler returns.
var ErrHandoff = errors.New("handoff")

// LossRevoked means that a shard was not released within the drain timeout, or that a client deleted its ownership.
const LossRevoked LossCode = "REVOKED"

// Shard is one ownership of a shard.
type Shard struct {
	// hold has the token, the key and the loss signal. The session does not know it.
	hold *Hold
	// ctx ends with a handoff or a loss.
	ctx      context.Context
	cancel   context.CancelCauseFunc
	released sync.Once
	// period is the session's period at the grant. A shard does not outlive a suspension.
	period context.Context

	// The session's mutex guards the remaining fields.
	// syncedUntil is the deadline from the last sync.
	syncedUntil instant
	// stallsAt is when the stall timeout ends, or 0 while none runs.
	stallsAt     instant
	stallTimeout time.Duration
	// fault describes a loss that the server does not know of, so that only a release moves the shard.
	fault string
}

// listedShard is the message OwnedShard.
type listedShard struct {
	Shard            string
	Token            int64 `json:"fencing_token,string"`
	Key              []byte
	ReleaseRequested bool `json:"release_requested"`
}

func newShardLocked(ctx context.Context, s *session, enclosing enclosure, listed listedShard, deadline instant) *Shard {
	s.seeLocked(listed.Token)
	hold := &Hold{holdState: &holdState{name: listed.Shard, token: listed.Token, key: listed.Key}}
	shard := &Shard{hold: hold, period: s.period, syncedUntil: deadline}
	hold.hold, hold.expiry, hold.expireLocked = hold, deadline, shard.expireLocked
	hold.initLocked(ctx, s, enclosing)
	shard.ctx, shard.cancel = context.WithCancelCause(hold.ctx())
	return shard
}

// ID returns the name of the shard. Counted shards are named "0", "1" and so on.
func (s *Shard) ID() string { return s.hold.name }

// Token returns the fencing token, which is greater than that of every earlier owner.
func (s *Shard) Token() int64 { return s.hold.token }

// Ownership returns a context that, unlike the handler's, survives a handoff request and ends only with the ownership. Use
// it for the work that must finish before the shard moves.
func (s *Shard) Ownership() context.Context { return s.hold.ctx() }

// Check returns an error that matches [ErrLost] if the ownership is unsafe, or [ErrHandoff] if the shard must move. It
// reads the clock and does no IO.
func (s *Shard) Check() error {
	if err := s.hold.Check(); err != nil {
		return err
	}
	return context.Cause(s.ctx)
}

// TimeLeft returns the time until the ownership is lost unless it is extended, like [Hold.TimeLeft].
func (s *Shard) TimeLeft() time.Duration { return s.hold.timeLeft() }

// Heartbeat reports progress, which restarts the worker's [ShardWorker.StallTimeout]. It does no IO.
func (s *Shard) Heartbeat() {
	s.hold.lockOwn()
	defer s.hold.s.unlock()
	s.restartStallTimeoutLocked()
}

// Put is [Shard.Write] with one [PutOp].
func (s *Shard) Put(ctx context.Context, key string, value []byte) error {
	return s.Write(ctx, PutOp(key, value))
}

// Delete is [Shard.Write] with one [DeleteOp].
func (s *Shard) Delete(ctx context.Context, key string) error { return s.Write(ctx, DeleteOp(key)) }

// Write is a fenced write, like [Hold.Write]. During a handoff, pass [Shard.Ownership] as the context.
func (s *Shard) Write(ctx context.Context, ops ...Op) error { return s.hold.Write(ctx, ops...) }

// expireLocked loses the ownership if its period has ended or one of its deadlines has passed.
func (s *Shard) expireLocked() {
	switch loss, ended := context.Cause(s.period).(*Error); {
	case ended:
		s.hold.loseLocked(loss)
	case s.hold.ended != nil, s.hold.expiry.remaining() > 0:
	case s.hold.expiry == s.stallsAt:
		s.faultLocked(LossTimeLimit, fmt.Sprintf("the handler sent no heartbeat for %v", s.stallTimeout))
	default:
		s.faultLocked(LossRenewalFailed, "the ownership was not extended before its deadline")
	}
}

func (s *Shard) faultLocked(code LossCode, message string) {
	s.fault = message
	s.hold.loseLocked(lostError(code, message))
}

func (s *Shard) ownFault() string {
	s.hold.lockOwn()
	defer s.hold.s.unlock()
	return s.fault
}

// extendLocked applies the deadline of a sync. An ownership whose deadline has passed is never revived.
func (s *Shard) extendLocked(deadline instant) {
	s.expireLocked()
	s.syncedUntil = max(s.syncedUntil, deadline)
	s.updateExpiryLocked()
}

func (s *Shard) updateExpiryLocked() {
	s.hold.expiry = min(s.syncedUntil, cmp.Or(s.stallsAt, s.syncedUntil))
}

func (s *Shard) restartStallTimeoutLocked() {
	if s.stallsAt = 0; s.stallTimeout > 0 {
		s.stallsAt = now().add(s.stallTimeout)
	}
	s.updateExpiryLocked()
}

// setStallTimeout starts the stall timeout, or ends it if timeout is 0.
func (s *Shard) setStallTimeout(timeout time.Duration) {
	s.hold.lockOwn()
	defer s.hold.s.unlock()
	s.stallTimeout = timeout
	s.restartStallTimeoutLocked()
}

// enforceStallTimeout signals a stall on time. It returns once the ownership or the timeout has ended.
func (s *Shard) enforceStallTimeout() {
	for {
		s.hold.lockOwn()
		stallsAt := s.stallsAt
		s.hold.s.unlock()
		if stallsAt == 0 || !sleepUntil(s.hold.ctx(), stallsAt) {
			return
		}
	}
}

func (s *Shard) handOff() {
	if s.ctx.Err() == nil {
		s.cancel(newError(ErrHandoff, "shard %q must move", s.ID()))
	}
}
