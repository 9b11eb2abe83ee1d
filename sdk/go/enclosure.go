package baton

import (
	"context"
	"slices"
)

// enclosure lists the holds, claims and shards that nested work depends on, outermost first. They may belong to several
// clients. Reading an enclosure locks their sessions, so the caller must not have locked any.
type enclosure []*ownership

type enclosureKey struct{}

// enclosureOf returns the ownerships that ctx carries.
func enclosureOf(ctx context.Context) enclosure {
	e, _ := ctx.Value(enclosureKey{}).(enclosure)
	return e.withoutReleased()
}

// with returns a child of ctx that carries the enclosure and, as the innermost ownership, o.
func (e enclosure) with(ctx context.Context, o *ownership) context.Context {
	return context.WithValue(ctx, enclosureKey{}, append(slices.Clip(e), o))
}

// withoutReleased omits the ownerships that have ended without a loss.
func (e enclosure) withoutReleased() enclosure {
	return slices.DeleteFunc(slices.Clone(e), func(o *ownership) bool {
		loss, finished := o.state()
		return finished && loss == nil
	})
}

// loss returns the loss of the outermost lost ownership, or nil. It reads the clock.
func (e enclosure) loss() *Error {
	for _, o := range e {
		if loss, _ := o.state(); loss != nil {
			return loss
		}
	}
	return nil
}

// watch calls onLoss in a goroutine after each loss, until stop is called.
func (e enclosure) watch(onLoss func(*Error)) (stop func()) {
	stops := make([]func() bool, len(e))
	for i, o := range e {
		forfeited := o.forfeited()
		stops[i] = context.AfterFunc(forfeited, func() { onLoss(context.Cause(forfeited).(*Error)) })
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// bound returns a child of ctx that also ends with a loss, even if ctx comes from [context.WithoutCancel].
func (e enclosure) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := e.watch(func(loss *Error) { cancel(loss) })
	if loss := e.loss(); loss != nil {
		cancel(loss)
	}
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// explain returns the result of nested work, which matches [ErrLost] after a loss.
func (e enclosure) explain(result error) error {
	if loss := e.loss(); loss != nil {
		return withLoss(result, loss)
	}
	return result
}
