package baton

import "context"

// ownership is the loss signal of a hold or of a job's claim. The session's mutex guards its state.
type ownership struct {
	s      *session
	ctx    context.Context
	cancel context.CancelCauseFunc
	// ended is the loss or the release, whichever came first.
	ended *Error
}

func newOwnership(ctx context.Context, s *session) ownership {
	ctx, cancel := context.WithCancelCause(ctx)
	return ownership{s: s, ctx: ctx, cancel: cancel}
}

func (o *ownership) lose(loss *Error) {
	o.s.lock()
	defer o.s.unlock()
	o.loseLocked(loss)
}

func (o *ownership) loseLocked(loss *Error) {
	if o.ended == nil {
		o.ended = loss
		o.cancel(loss)
	}
}

func (o *ownership) check() error {
	o.s.lock()
	defer o.s.unlock()
	return o.errLocked()
}

func (o *ownership) errLocked() error {
	if o.ended == nil {
		return nil
	}
	return o.ended
}

// finish marks the end of the work, and returns the loss if there was one before.
func (o *ownership) finish(end *Error) error {
	o.s.lock()
	defer o.s.unlock()
	loss := o.errLocked()
	if loss == nil {
		o.ended = end
	}
	// An orderly end is not a loss, so the context gets no special cause.
	o.cancel(nil)
	return loss
}
