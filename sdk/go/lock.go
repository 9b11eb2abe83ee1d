package baton

import (
	"context"
	"sync/atomic"
)

// WithLock acquires a lock, calls work, and releases the lock after work has returned or panicked. The context of work is
// cancelled when the lock is lost or released, when ctx ends, and when work returns.
//
// WithLock returns the error of the acquisition or of work. If the lock was lost at any time, the error also matches
// [ErrLost], even if work returned nil.
func (c *Client) WithLock(ctx context.Context, name string, work func(context.Context, *Hold) error, options ...AcquireOption) error {
	return c.acquisition("lock", name, options...).run(ctx, work)
}

// Lock waits for a lock in FIFO order. The caller must call [Hold.Release]. The context limits only the wait: at its
// deadline, Lock fails as after a [Timeout]. A cancellation returns at once.
//
// Locks are not reentrant, and goroutines that share a client exclude each other.
func (c *Client) Lock(ctx context.Context, name string, options ...AcquireOption) (*Hold, error) {
	return c.acquisition("lock", name, options...).hold(ctx)
}

// TryLock is like [Client.Lock], but fails with [ErrBusy] instead of waiting.
func (c *Client) TryLock(ctx context.Context, name string, options ...AcquireOption) (*Hold, error) {
	return c.acquisition("lock", name, options...).try().hold(ctx)
}

// Semaphore is a cluster-wide counting semaphore.
type Semaphore struct {
	c     *Client
	name  string
	limit atomic.Int64
}

// Semaphore returns the semaphore with this name. If it already has another limit, that one
// applies, and the client logs a warning; see [Semaphore.SetLimit].
func (c *Client) Semaphore(name string, limit int) *Semaphore {
	s := &Semaphore{c: c, name: name}
	s.limit.Store(int64(limit))
	return s
}

func (s *Semaphore) acquisition(options []AcquireOption) *acquisition {
	a := s.c.acquisition("semaphore", s.name, options...)
	limit := int(s.limit.Load())
	a.fields["limit"] = limit
	if err := checkPositive("the semaphore's limit", limit); err != nil {
		a.invalid = err
	}
	return a
}

// With holds permits while work runs, like [Client.WithLock].
func (s *Semaphore) With(ctx context.Context, work func(context.Context, *Hold) error, options ...AcquireOption) error {
	return s.acquisition(options).run(ctx, work)
}

// Acquire waits for permits, like [Client.Lock]. It fails with [ErrConflict] if [Permits] exceeds the limit.
func (s *Semaphore) Acquire(ctx context.Context, options ...AcquireOption) (*Hold, error) {
	return s.acquisition(options).hold(ctx)
}

// TryAcquire is like [Semaphore.Acquire], but fails with [ErrBusy] instead of waiting.
func (s *Semaphore) TryAcquire(ctx context.Context, options ...AcquireOption) (*Hold, error) {
	return s.acquisition(options).try().hold(ctx)
}

// SetLimit changes the total number of permits. Lowering it does not revoke permits that are held.
func (s *Semaphore) SetLimit(ctx context.Context, limit int) error {
	err := s.c.t.write(ctx, "/v1/semaphore/limit", object{"semaphore": s.name, "limit": limit}, nil)
	if err == nil {
		// Otherwise the next acquisition would warn of a different limit.
		s.limit.Store(int64(limit))
	}
	return err
}

// Delete deletes the stored limit, which otherwise lasts forever, and reports whether there was one.
// It fails with [ErrConflict] while the semaphore has holders or waiters.
func (s *Semaphore) Delete(ctx context.Context) (bool, error) {
	var response struct{ Deleted bool }
	err := s.c.t.write(ctx, "/v1/semaphore/delete", object{"semaphore": s.name}, &response)
	return response.Deleted, err
}
