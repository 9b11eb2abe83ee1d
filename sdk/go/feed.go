package baton

import (
	"bytes"
	"context"
	"iter"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
)

// freshness tracks whether a view is current.
type freshness struct {
	// until is an instant, or 0 while the stream is down.
	until atomic.Int64

	// Only the goroutine that reads the sequence uses these fields.
	log *slog.Logger
	// down is set while the log says that the view is not current.
	down bool
}

func (f *freshness) markDown(what string, cause error) {
	if !f.down {
		f.down = true
		f.log.Warn("baton: "+what+" is not current", "error", cause)
	}
}

func (f *freshness) extend() { f.until.Store(int64(now().add(silenceLimit(keepaliveInterval)))) }

func (f *freshness) expire() { f.until.Store(0) }

func (f *freshness) isCurrent() bool { return now() < instant(f.until.Load()) }

// unfedViews has the freshness of each view that no feed has claimed, by the ID of the view's goroutine. A sequence is a
// plain function, which the application may wrap, so only the goroutine links a view to its feed.
var unfedViews sync.Map

// goroutineID parses the header of a stack trace, "goroutine 7 [running]:", because the runtime has
// no accessor.
func goroutineID() string {
	var header [64]byte
	return string(bytes.Fields(header[:runtime.Stack(header[:], false)])[1])
}

// feed yields the responses of a stream that a view can follow, and logs when the stream goes down or recovers.
//
// Every stream starts with a linearizable snapshot, so consumers accept each response and never compare revisions, which a
// reset or restore of the cluster would break.
func feed[M any](ctx context.Context, t *transport, what, path string, body object) iter.Seq2[M, error] {
	return func(yield func(M, error) bool) {
		fresh, goroutine := &freshness{}, goroutineID()
		if view, found := unfedViews.LoadAndDelete(goroutine); found {
			fresh = view.(*freshness)
			defer unfedViews.Store(goroutine, fresh)
		}
		fresh.log = t.log
		defer fresh.expire()

		onBreak := func(err error) {
			fresh.expire()
			if ctx.Err() == nil && t.ctx.Err() == nil {
				fresh.markDown(what, err)
			}
		}
		for message, err := range stream[M](ctx, t, request{path: path, body: body, onBreak: onBreak}, keepaliveInterval) {
			// After an outage, the view is current only once it has stored the new snapshot.
			if err == nil && !fresh.down {
				fresh.extend()
			}
			if !yield(message, err) || err != nil {
				return
			}
			if fresh.down {
				fresh.down = false
				fresh.extend()
				t.log.Warn("baton: " + what + " is current again")
			}
		}
	}
}
