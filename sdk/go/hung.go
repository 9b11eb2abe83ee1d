package baton

import (
	"context"
	"log/slog"
	"time"
)

const (
	// defaultHungAfter is the time that a handler has to return after its time limit or the
	// cancellation of its job.
	defaultHungAfter = 2 * time.Second
	// hungMax is the number of hung handlers that a worker tolerates, unless it has more slots.
	hungMax = 32
)

// watchForHang frees the slot of a handler whose outcome no longer counts, unless the handler
// returns in time. It calls leave when a stopping worker gives up on the handler.
func (a *attempt) watchForHang(running context.Context, leave func()) {
	w := a.w
	if a.isWatched.Swap(true) || !sleep(running, w.hungAfter) {
		return
	}
	a.log(slog.LevelWarn, "baton: a handler is hung, and no longer counts toward the concurrency")
	defer w.hung.Add(-1)
	if count := w.hung.Add(1); count > int64(max(hungMax, w.concurrency)) {
		w.endHung(count)
	}
	a.freeSlot()
	a.interrupt()
	if await(running, w.dropsHung.Done()) {
		leave()
		<-running.Done()
	}
}

// endHung ends the worker with an error, unless it is already stopping.
func (w *worker) endHung(count int64) {
	err := newError(ErrBusy, "%d handlers of the worker of queue %q are hung: they ignore a time "+
		"limit or a cancellation; restart the process, and give their blocking calls a timeout",
		count, w.name)
	if w.stop(hungError{err}); context.Cause(w.stopping) == (hungError{err}) {
		// Healthy handlers can delay the return of the error by the grace period.
		w.c.t.log.Error("baton: stopping a worker", "error", err)
		w.dropHung()
	}
}

// hungError is the cause with which a worker stops itself.
type hungError struct{ error }
