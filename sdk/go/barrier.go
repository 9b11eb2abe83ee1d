package baton

import (
	"context"
	"fmt"
)

// Barrier blocks its waiters while it is closed. A new barrier is open.
type Barrier struct {
	t    *transport
	name string
}

// Barrier returns the barrier with this name.
func (c *Client) Barrier(name string) *Barrier { return &Barrier{c.t, name} }

// Close closes the barrier, if it is open.
func (b *Barrier) Close(ctx context.Context) error {
	return b.t.write(ctx, "/v1/barrier/close", object{"barrier": b.name}, nil)
}

// Open opens the barrier and unblocks its waiters.
func (b *Barrier) Open(ctx context.Context) error {
	return b.t.write(ctx, "/v1/barrier/open", object{"barrier": b.name}, nil)
}

// Wait blocks until the barrier is open. At the deadline of ctx, it fails with [ErrBusy].
func (b *Barrier) Wait(ctx context.Context) error {
	busy := fmt.Sprintf("barrier %q did not open in time", b.name)
	return awaitMessage(ctx, b.t, "/v1/barrier/wait", object{"barrier": b.name}, busy, func(m struct{ Open bool }) bool { return m.Open })
}

// Latch is a countdown latch, which opens when a number of participants have arrived.
type Latch struct {
	t     *transport
	name  string
	count int
}

// Latch returns the latch with this name, which opens after count arrivals. A count of 0 accepts the stored count, and any
// other count that differs from it fails with [ErrConflict].
func (c *Client) Latch(name string, count int) *Latch { return &Latch{c.t, name, count} }

type latchState struct{ Missing int }

// Arrive records an arrival, and returns the number of participants that are still missing. Arrivals with the same
// participant name count once, unless the name is empty.
func (l *Latch) Arrive(ctx context.Context, participant string) (int, error) {
	var state latchState
	err := l.t.write(ctx, "/v1/latch/arrive", object{"latch": l.name, "count": l.count, "who": participant}, &state)
	return state.Missing, err
}

// Wait blocks until the latch is open. At the deadline of ctx, it fails with [ErrBusy].
func (l *Latch) Wait(ctx context.Context) error {
	body, busy := object{"latch": l.name, "count": l.count}, fmt.Sprintf("latch %q did not open in time", l.name)
	return awaitMessage(ctx, l.t, "/v1/latch/wait", body, busy, func(state latchState) bool { return state.Missing == 0 })
}

// Reset deletes the count and all arrivals, so that the latch can be reused.
func (l *Latch) Reset(ctx context.Context) error {
	return l.t.write(ctx, "/v1/latch/reset", object{"latch": l.name}, nil)
}
