package baton

import (
	"iter"
	"sync"
)

// View keeps the latest item of a sequence such as [Client.Config], [Service.Watch] or [Election.Observe].
type View[T any] struct {
	fresh freshness

	mu      sync.Mutex
	current T
	err     error
}

// NewView waits for the first item of a sequence, and then reads the rest in a goroutine. The goroutine exits when the
// sequence's context ends or the client is closed.
func NewView[T any](updates iter.Seq2[T, error]) (*View[T], error) {
	v := &View[T]{}
	first := make(chan error, 1)
	go func() {
		goroutine := goroutineID()
		unfedViews.Store(goroutine, &v.fresh)
		defer unfedViews.Delete(goroutine)
		var once sync.Once
		defer once.Do(func() { first <- newError(ErrInvalid, "the sequence of a view must not be empty") })
		for item, err := range updates {
			v.mu.Lock()
			if v.err = err; err == nil {
				v.current = item
			}
			v.mu.Unlock()
			once.Do(func() { first <- err })
			if err != nil {
				return
			}
		}
	}()
	if err := <-first; err != nil {
		return nil, err
	}
	return v, nil
}

// Current returns the latest item, even during an outage or after an error. Callers share the item and must not modify it.
func (v *View[T]) Current() T {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.current
}

// IsCurrent reports whether the view follows the cluster. It is false while the stream is down, and after the updates have
// ended. It is always false unless the view's sequence is one of this package's, or ranges over one in the same goroutine.
func (v *View[T]) IsCurrent() bool { return v.fresh.isCurrent() }

// Err returns the error that has ended the updates, or nil.
func (v *View[T]) Err() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.err
}
