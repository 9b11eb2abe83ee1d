package baton

import (
	"context"
	"errors"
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
	ctx    context.Context
	cancel context.CancelCauseFunc
	// done is closed once the handler has returned and the ownership is released.
	done chan struct{}
}

// listedShard is the message OwnedShard.
type listedShard struct {
	Shard            string
	Token            int64 `json:"fencing_token,string"`
	Key              []byte
	ReleaseRequested bool `json:"release_requested"`
}

func newShardLocked(ctx context.Context, s *session, enclosing enclosure, listed listedShard, deadline instant) *Shard {
	hold := &Hold{name: listed.Shard, token: listed.Token, key: listed.Key}
	shard := &Shard{hold: hold, done: make(chan struct{})}
	hold.hold, hold.expiry, hold.expireLocked = hold, deadline, shard.expireLocked
	hold.initLocked(ctx, s, enclosing)
	shard.ctx, shard.cancel = context.WithCancelCause(hold.ctx)
	return shard
}

// ID returns the name of the shard. Counted shards are named "0", "1" and so on.
func (s *Shard) ID() string { return s.hold.name }

// Token returns the fencing token, which is greater than that of every earlier owner.
func (s *Shard) Token() int64 { return s.hold.token }

// Ownership returns a context that, unlike the handler's, survives a handoff request and ends only with the ownership. Use
// it for the work that must finish before the shard moves.
func (s *Shard) Ownership() context.Context { return s.hold.ctx }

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

// Put is [Shard.Write] with one [PutOp].
func (s *Shard) Put(ctx context.Context, key string, value []byte) error {
	return s.Write(ctx, PutOp(key, value))
}

// Delete is [Shard.Write] with one [DeleteOp].
func (s *Shard) Delete(ctx context.Context, key string) error { return s.Write(ctx, DeleteOp(key)) }

// Write is a fenced write, like [Hold.Write]. During a handoff, pass [Shard.Ownership] as the context.
func (s *Shard) Write(ctx context.Context, ops ...Op) error { return s.hold.Write(ctx, ops...) }

// expireLocked loses the ownership if its session has ended or its deadline has passed.
func (s *Shard) expireLocked() {
	if loss, ended := context.Cause(s.hold.s.ctx).(*Error); ended {
		s.hold.loseLocked(loss)
	} else if s.hold.expiry.remaining() <= 0 {
		s.hold.loseLocked(lostError(LossRenewalFailed, "the ownership was not extended before its deadline"))
	}
}

func (s *Shard) handOff() {
	if s.ctx.Err() == nil {
		s.cancel(newError(ErrHandoff, "shard %q must move", s.ID()))
	}
}
