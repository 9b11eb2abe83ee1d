package baton

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"
)

// signals tells the work of an ownership to stop.
type signals struct {
	// ctx carries the ownership and its enclosure.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// forfeited ends only with a loss or a suspension, and not with a dismissal, a release or the
	// caller's context.
	forfeited context.Context
	forfeit   context.CancelCauseFunc
	// forfeitedAt is when forfeited ended, or 0. The session's mutex guards it.
	forfeitedAt instant
}

// ownership is the loss signal of a hold, a job's claim or a shard. The session's mutex guards its state.
type ownership struct {
	s *session
	// scope is the parent of the signals' ctx.
	scope context.Context
	// signals is replaced when a hold is resumed, or begins another run.
	signals atomic.Pointer[signals]

	enclosing enclosure
	unwatch   func()
	// hold is nil for a claim.
	hold *Hold
	// bare marks a hold that the application releases itself. It is set before the application has it.
	bare bool
	// expiry is a deadline of the ownership's own, or 0. expireLocked, if set, loses the ownership once it has passed.
	expiry       instant
	expireLocked func()

	// ended is the loss, the dismissal or the release, whichever came first.
	ended *Error
	// suspension is nil unless the ownership is a hold that is or has ended suspended.
	suspension *suspension
	// finished is set once the work is over, after which a loss does not count.
	finished bool
	// surrendered is set while a call of this client ends the hold, and after it has. The server reports that as a loss.
	surrendered bool
}

// initLocked nests the ownership in an enclosure, which the caller reads before locking. The caller must call finish.
func (o *ownership) initLocked(ctx context.Context, s *session, enclosing enclosure) {
	o.s, o.enclosing, o.scope = s, enclosing, enclosing.with(ctx, o)
	o.arm()
	o.unwatch = enclosing.watch(o.lose)
}

// arm gives the ownership signals that have not fired.
func (o *ownership) arm() {
	var fresh signals
	fresh.ctx, fresh.cancel = context.WithCancelCause(o.scope)
	fresh.forfeited, fresh.forfeit = context.WithCancelCause(context.Background())
	o.signals.Store(&fresh)
}

func (o *ownership) ctx() context.Context       { return o.signals.Load().ctx }
func (o *ownership) cancel(cause error)         { o.signals.Load().cancel(cause) }
func (o *ownership) forfeited() context.Context { return o.signals.Load().forfeited }

func (o *ownership) forfeitLocked(cause error) {
	current := o.signals.Load()
	current.forfeitedAt = cmp.Or(current.forfeitedAt, now())
	current.forfeit(cause)
}

// limitLocked makes the ownership expire with loss. The caller must signal the loss on time.
func (o *ownership) limitLocked(limit time.Duration, loss *Error) {
	// The min guards against an overflow.
	o.expiry = now().add(min(limit, 1<<62))
	o.expireLocked = func() {
		if o.expiry.remaining() <= 0 {
			o.loseLocked(loss)
		}
	}
}

// timeLeft returns the time until the earliest deadline of the ownership and its enclosure.
func (o *ownership) timeLeft() time.Duration {
	if o.check() != nil {
		return 0
	}
	deadline := o.deadline()
	for _, outer := range o.enclosing.withoutReleased() {
		deadline = min(deadline, outer.deadline())
	}
	return max(deadline.remaining(), 0)
}

func (o *ownership) deadline() instant {
	o.s.lock()
	defer o.s.unlock()
	return min(o.s.deadline, cmp.Or(o.expiry, o.s.deadline))
}

func (o *ownership) lose(loss *Error) {
	o.s.lock()
	defer o.s.unlock()
	o.loseLocked(loss)
}

func (o *ownership) loseLocked(loss *Error) {
	if !o.finished {
		if o.hold != nil {
			loss = loss.about(o.hold.kind, o.hold.name)
		}
		o.forfeitLocked(loss)
		o.dismissLocked(loss)
	}
}

// dismiss tells the work to stop. The resource is still held, so nested holds are not lost.
func (o *ownership) dismiss(signal *Error) {
	o.s.lock()
	defer o.s.unlock()
	o.dismissLocked(signal)
}

func (o *ownership) dismissLocked(signal *Error) {
	if o.ended == nil {
		o.ended = signal
		o.cancel(signal)
	}
	if o.suspension != nil {
		o.suspension.end()
	}
}

// lock locks the session, and applies each loss that has happened but may not have been signalled yet.
func (o *ownership) lock() {
	// Enclosing ownerships can belong to any session, so they are read first.
	loss := o.enclosing.loss()
	o.lockOwn()
	if loss != nil {
		o.loseLocked(loss)
	}
}

// lockOwn is like lock, but ignores the enclosure.
func (o *ownership) lockOwn() {
	o.s.lock()
	if o.expireLocked != nil {
		o.expireLocked()
	}
}

// state returns the ownership's own loss, and whether its work is over.
func (o *ownership) state() (loss *Error, finished bool) {
	o.lockOwn()
	defer o.s.unlock()
	loss, _ = context.Cause(o.forfeited()).(*Error)
	return loss, o.finished
}

func (o *ownership) check() error {
	o.lock()
	defer o.s.unlock()
	return o.errLocked()
}

func (o *ownership) errLocked() error {
	switch {
	case o.ended != nil:
		return o.ended
	case o.suspension != nil:
		return o.suspension.loss
	case o.surrendered:
		return lostError(LossReleased, "the hold is being released")
	}
	return nil
}

// finish marks the end of the work, and returns the loss or dismissal if there was one before.
func (o *ownership) finish(end *Error) error {
	o.lock()
	defer o.s.unlock()
	return o.finishLocked(end)
}

func (o *ownership) finishLocked(end *Error) (loss error) {
	if o.suspension != nil {
		o.loseLocked(o.suspension.loss)
	}
	if o.ended == nil {
		o.ended = end
	} else {
		loss = o.ended
	}
	o.finished = true
	o.unwatch()
	// An orderly end is not a loss, so the context gets no special cause.
	o.cancel(nil)
	return loss
}
