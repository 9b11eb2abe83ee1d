package baton

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// handlerWait is how long a shard waits for a handler that has lost its ownership, before the worker gives the shard up.
const handlerWait = 2 * time.Second

// own runs the handler of an ownership, once that of every earlier ownership of the shard has returned. It then
// releases the shard.
func (t *shardTerm) own(shard *Shard) {
	var failure string
	defer func() { t.release(shard, failure) }()
	// The check signals a suspension.
	defer context.AfterFunc(shard.period, func() { _ = shard.Check() })()
	waiting, cancel := context.WithTimeout(shard.ctx, handlerWait)
	defer cancel()
	for previous := t.w.occupy(shard); previous != nil; previous = t.w.occupy(shard) {
		if await(waiting, previous) {
			continue
		}
		if shard.ctx.Err() == nil {
			t.giveUp(shard, "the handler of an earlier ownership is still running")
		}
		return
	}
	defer t.w.vacate(shard)
	t.handle(shard, &failure)
}

// occupy reserves a shard for one handler and returns nil, or returns the channel of the handler that has reserved it.
func (w *shardRunner) occupy(shard *Shard) (previous chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if previous = w.running[shard.ID()]; previous == nil {
		w.running[shard.ID()] = make(chan struct{})
	}
	return previous
}

func (w *shardRunner) vacate(shard *Shard) {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.running[shard.ID()])
	delete(w.running, shard.ID())
}

func (t *shardTerm) giveUp(shard *Shard, failure string) {
	t.w.log.Warn("baton: giving up a shard whose handler hangs", "shard", shard.ID(), "error", failure)
	t.release(shard, failure)
}

// handle runs the handler, and sets failure if it ends without being asked to. A result would not survive [runtime.Goexit].
func (t *shardTerm) handle(shard *Shard, failure *string) {
	w := t.w
	work := &activity{kind: "shard", name: w.g.name + "/" + shard.ID(), owned: &shard.hold.ownership}
	if shard.Check() != nil || w.ctx.Err() != nil || !w.g.c.activities.begin(work) {
		<-shard.ctx.Done()
		return
	}
	defer w.g.c.activities.end(work)
	err := errors.New("the handler has exited its goroutine")
	defer func() {
		if value := recover(); value != nil {
			err = crashError(value)
		}
		*failure = w.judge(shard, printable(err))
	}()
	defer t.watchForHang(shard)()
	err = w.handler(shard.ctx, shard)
}

// watchForHang runs the stall timeout, and keeps a hung handler from holding on to a shard that it has lost. The caller must
// call stop when the handler returns.
func (t *shardTerm) watchForHang(shard *Shard) (stop func()) {
	if timeout := t.w.worker.StallTimeout; timeout > 0 {
		shard.setStallTimeout(timeout)
		go shard.enforceStallTimeout()
	}
	running, cancel := context.WithCancel(context.Background())
	unwatch := context.AfterFunc(shard.hold.forfeited(), func() {
		fault, wait := shard.ownFault(), handlerWait
		if loss := detailsOf(shard.hold.Check()); loss.Code == LossSuspended {
			// A confirmed session would keep the shard forever.
			fault, wait = loss.Message, t.s.grace
		}
		if fault != "" && sleep(running, max(wait, t.s.stopMargin)) {
			t.giveUp(shard, fault)
		}
	})
	return func() {
		unwatch()
		cancel()
		shard.setStallTimeout(0)
	}
}

// judge logs the result of a handler. It returns the failure to report, or "" if the handler was asked to stop.
func (w *shardRunner) judge(shard *Shard, err error) (failure string) {
	asked := shard.Check()
	if errors.Is(asked, ErrLost) {
		w.log.Warn("baton: a shard is lost", "shard", shard.ID(), "error", asked)
	}
	expected := err == nil || errors.Is(err, ErrHandoff) || errors.Is(err, ErrLost) || errors.Is(err, context.Canceled)
	if asked == nil || !expected {
		w.log.Warn("baton: a shard's handler has ended unexpectedly", "shard", shard.ID(), "error", err)
	}
	switch {
	case asked != nil:
		return ""
	case err == nil:
		return "the handler returned early"
	}
	failure, _ = splitStackTrace(err)
	return cmp.Or(failure, errNoReason.Error())
}
