package baton

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
)

var errPushAlone = errors.New("the push needs its own call")

// groupPush is the push of one small job to a group.
type groupPush struct {
	q *Queue
	// name is the group's name in the callOrder.
	name string
	// job is a copy, because a batch can outlive the call, whose caller may then reuse the payload.
	job json.RawMessage
	out *Pushed

	// batch and index are set by the first push of the batch, under the mutex of the callOrder.
	batch *pushBatch
	index int
}

// pushBatch is one bulk push for consecutive pushes to a group. Each keeps its turn, so that they
// stay in order if they must be sent alone after all.
type pushBatch struct {
	callers atomic.Int32
	cancel  context.CancelFunc
	// done is closed once the remaining fields are set.
	done   chan struct{}
	pushed []Pushed
	err    error
}

// newGroupPush returns nil if the job cannot be part of a batch.
func (q *Queue) newGroupPush(job object, out *Pushed) *groupPush {
	name := q.orderName(job, "group")
	if data, _ := job["data"].([]byte); name == "" || len(data) > batchedBytesMax {
		return nil
	}
	encoded, err := encode(job)
	if err != nil || len(encoded) > batchedBytesMax {
		return nil
	}
	return &groupPush{q: q, name: name, job: encoded, out: out}
}

func (p *groupPush) isBatched() bool { return p != nil && p.batch != nil }

// pushInBatch waits for the batch of a push whose turn has come, or fails with errPushAlone.
func (o *callOrder) pushInBatch(ctx context.Context, p *groupPush) error {
	if p != nil && p.batch == nil && ctx.Err() == nil {
		o.startBatch(ctx, p.name)
	}
	if !p.isBatched() {
		return errPushAlone
	}
	if !await(ctx, p.batch.done) {
		return contextError(ctx)
	}
	return p.batch.err
}

// startBatch sends the first pushes of a group that wait for nothing else, if there are several.
func (o *callOrder) startBatch(ctx context.Context, name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var pushes []*groupPush
	for place := o.queues[name].Front(); place != nil && len(pushes) < batchCallsMax; place = place.Next() {
		t := place.Value.(*turn)
		if t.push == nil || t.blockers > 1 {
			break
		}
		pushes = append(pushes, t.push)
	}
	if len(pushes) == 1 {
		return
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	b := &pushBatch{cancel: cancel, done: make(chan struct{})}
	for i, p := range pushes {
		p.batch, p.index = b, i
		b.callers.Add(1)
	}
	go func() {
		defer close(b.done)
		b.pushed, b.err = pushes[0].q.pushTogether(ctx, pushes)
		// These refusals have no effect, and may not apply to each job alone.
		if kind := detailsOf(b.err).Kind; kind == ErrQueueFull || slices.Contains(beforeDeduplication, kind) {
			b.err = errPushAlone
		}
	}()
}

func (q *Queue) pushTogether(ctx context.Context, pushes []*groupPush) ([]Pushed, error) {
	jobs := make([]json.RawMessage, len(pushes))
	for i, p := range pushes {
		jobs[i] = p.job
	}
	pushed, err := q.pushParts(ctx, jobs)
	if err == nil && len(pushed) != len(jobs) {
		return nil, newError(ErrOutcomeUnknown, "%v", errNoBatchResult)
	}
	return pushed, err
}

// leaveBatch returns the result of a call that has ended with err. The last one cancels the batch.
func (p *groupPush) leaveBatch(err error) error {
	b := p.batch
	if b.callers.Add(-1) == 0 {
		defer b.cancel()
	}
	select {
	case <-b.done:
	default:
		return &Error{Kind: ErrOutcomeUnknown, Message: "the push may have taken effect: " + err.Error(), cause: err, inDoubt: true}
	}
	switch b.err {
	case errPushAlone:
		return err
	case nil:
		*p.out = b.pushed[p.index]
	}
	return b.err
}
