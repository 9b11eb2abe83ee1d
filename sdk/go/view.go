package baton

import (
	"iter"
	"log/slog"
	"sync"
	"time"
)

// View keeps the latest item of a sequence such as [Client.Config], [Service.Watch] or [Election.Observe].
type View[T any] struct {
	fresh freshness

	mu      sync.Mutex
	current T
	err     error
}

// NewView waits for the first item of a sequence, and then reads the rest in a goroutine. The goroutine exits when the
// sequence's context ends or the client is closed. If the sequence panics after its first item, the view logs the panic and
// ranges over the sequence again.
func NewView[T any](updates iter.Seq2[T, error]) (*View[T], error) {
	v := &View[T]{fresh: freshness{log: slog.Default()}}
	first := make(chan error, 1)
	go func() {
		goroutine := goroutineID()
		unfedViews.Store(goroutine, &v.fresh)
		defer unfedViews.Delete(goroutine)
		started := false
		report := func(err error) {
			if !started {
				started = true
				first <- err
			}
		}
		defer report(newError(ErrInvalid, "the sequence of a view must not be empty"))
		for crashes := 0; ; crashes++ {
			crash := v.follow(updates, report)
			if crash == nil {
				return
			}
			if !started {
				report(crash)
				return
			}
			v.fresh.markDown("a view", crash)
			time.Sleep(backoff(crashes))
		}
	}()
	if err := <-first; err != nil {
		return nil, err
	}
	return v, nil
}

// follow stores each item of the sequence and then calls report. It returns an error only after a panic.
func (v *View[T]) follow(updates iter.Seq2[T, error], report func(error)) (crash error) {
	defer func() {
		if value := recover(); value != nil {
			crash = crashError(value)
		}
	}()
	for item, err := range updates {
		v.mu.Lock()
		if v.err = err; err == nil {
			v.current = item
		}
		v.mu.Unlock()
		if report(err); err != nil {
			break
		}
	}
	return nil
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
