package baton

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// callOrder orders the overlapping calls that share a name. Each name has a wait queue, and a call is sent once it is the first
// in all of its queues.
type callOrder struct {
	mu     sync.Mutex
	queues map[string]*list.List
}

// turn is a call's position. The mutex of its callOrder guards it.
type turn struct {
	places map[string]*list.Element
	// blockers counts the queues in which the call is not the first. ready is closed when there are none.
	blockers int
	ready    chan struct{}
	// outage is the error of an earlier call that no endpoint has served.
	outage error
	// push is set if the call can be part of a pushBatch.
	push *groupPush
}

// run makes a call after the earlier ones that have one of its names. A push, which may be nil,
// needs no call if a batch decides its result.
func (o *callOrder) run(ctx context.Context, names []string, push *groupPush, timeout time.Duration, call func() error) (err error) {
	if len(names) == 0 {
		return call()
	}
	t, deadline := o.join(names, push), now().add(timeout)
	var outage error
	defer func() {
		// No batch can take the push after it has left.
		if o.leave(t, outage); push.isBatched() {
			err = push.leaveBatch(err)
		}
	}()
	if !await(ctx, t.ready) {
		return contextError(ctx)
	}
	// Otherwise each waiting call would add its own timeout to the wait of the others.
	if t.outage != nil && deadline.remaining() <= 0 && !push.isBatched() {
		outage = t.outage
		return newError(ErrUnavailable, "an earlier push with the same group or key has failed: %v", outage)
	}
	if err = o.pushInBatch(ctx, push); err == errPushAlone {
		err = call()
	}
	if isOutage(err) && ctx.Err() == nil {
		outage = err
	}
	return err
}

func (o *callOrder) join(names []string, push *groupPush) *turn {
	t := &turn{places: map[string]*list.Element{}, ready: make(chan struct{}), push: push}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queues == nil {
		o.queues = map[string]*list.List{}
	}
	for _, name := range names {
		switch {
		case t.places[name] != nil:
			continue
		case o.queues[name] == nil:
			o.queues[name] = list.New()
		default:
			t.blockers++
		}
		t.places[name] = o.queues[name].PushBack(t)
	}
	if t.blockers == 0 {
		close(t.ready)
	}
	return t
}

func (o *callOrder) leave(t *turn, outage error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, place := range t.places {
		queue := o.queues[name]
		wasFirst := queue.Front() == place
		if queue.Remove(place); queue.Len() == 0 {
			delete(o.queues, name)
		} else if next := queue.Front().Value.(*turn); wasFirst {
			if outage != nil {
				next.outage = outage
			}
			if next.blockers--; next.blockers == 0 {
				close(next.ready)
			}
		}
	}
}
