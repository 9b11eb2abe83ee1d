package baton

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// batchCallsMax is below the server's limit, so that the client prepares one batch while the server commits another.
	batchCallsMax = 64
	// Batches shrink toward batchCallsMin while they take longer than slowBatch. Otherwise the client's own load would make it
	// hedge at a slow member.
	batchCallsMin = 8
	slowBatch     = hedgeDelayMin / 2
	// batchedBytesMax is the size of the largest call in a batch. It keeps a batch below nginx's default limit of 1 MiB.
	batchedBytesMax = 12 << 10
	// gatherThreshold is the number of requests in flight for a path at which further calls gather.
	gatherThreshold = 2
	// gatherDelayMax limits the wait for one of those requests, which may hang or have a long round trip.
	gatherDelayMax = 2 * time.Millisecond
	// unbatchedPeriod is how long calls are sent alone after a batch was refused.
	unbatchedPeriod = time.Minute
)

var (
	batchedPaths = []string{
		"/v1/counter", "/v1/queue/acknowledge", "/v1/queue/fail", "/v1/queue/push", "/v1/queue/return",
		"/v1/session/acquire",
	}
	// batchRefusals has the HTTP statuses with which a proxy refuses a batch, although it may accept the calls.
	batchRefusals = []int{400, 401, 403, 404, 405, 413, 501}

	errNoBatchResult = errors.New("the response to a batch lacks a result")
)

// batcher combines concurrent calls to one path. A batch is one attempt of each of its calls, which retry on their own.
// It is hedged as a whole.
type batcher struct {
	t    *transport
	path string
	// refused is set for unbatchedPeriod after a refusal.
	refused atomic.Bool

	mu       sync.Mutex
	inFlight int
	// size is the current limit on the calls of a batch.
	size int
	// queue has the calls that wait for a batch. While it is not empty, one goroutine is about to take from it.
	queue []*batchedCall
	// due ends the gathering of the queued calls.
	due chan struct{}
}

// batchedCall is one attempt of a call in a batch.
type batchedCall struct {
	id         string
	payload    []byte
	hedgeDelay time.Duration
	timer      *callTimer
	// limit ends when the caller gives up.
	limit context.Context
	// decided is set by the batch when it sends the call, or by the caller when it withdraws the call, whichever is first.
	decided atomic.Bool

	// done is closed once delivery is set.
	done     chan struct{}
	delivery delivery
}

// accepts reports whether a call may be part of a batch. b is nil for a path without batches.
func (b *batcher) accepts(req request) bool {
	return b != nil && !b.refused.Load() && !req.mayBlock && !req.cleanup && req.fencingToken == 0 && len(req.payload) <= batchedBytesMax
}

// sendInTurn sends a call alone on the caller's goroutine if the path is not busy, and otherwise in a batch.
func (b *batcher) sendInTurn(ctx, limit context.Context, r *retrier) delivery {
	c := b.enqueue(limit, r)
	if c == nil {
		defer b.endRequest()
		return r.send(ctx, limit, r.req)
	}
	if !await(limit, c.done) {
		if c.decided.Swap(true) {
			// The batch goes on for its other calls.
			return delivery{sent: true, err: limit.Err()}
		}
		return delivery{err: limit.Err()}
	}
	return c.delivery
}

// enqueue returns nil if the caller must send the call itself, and then call endRequest.
func (b *batcher) enqueue(limit context.Context, r *retrier) *batchedCall {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) == 0 {
		if b.inFlight < gatherThreshold && b.t.shortCalls.tryAcquire() {
			b.inFlight++
			return nil
		}
		b.due = make(chan struct{}, 1)
		go b.gather(b.due)
	}
	c := &batchedCall{id: r.req.id, payload: r.req.payload, hedgeDelay: r.req.hedgeDelay, timer: &r.timer, limit: limit}
	c.done = make(chan struct{})
	c.timer.enterQueue()
	if b.queue = append(b.queue, c); len(b.queue) >= b.size || b.inFlight < gatherThreshold {
		notify(b.due)
	}
	return c
}

func (b *batcher) endRequest() {
	b.t.shortCalls.release()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight--
	notify(b.due)
}

func (b *batcher) gather(due <-chan struct{}) {
	select {
	case <-due:
	case <-time.After(gatherDelayMax):
	}
	b.flush()
}

// flush waits for a connection slot, and sends the oldest calls.
func (b *batcher) flush() {
	if b.t.shortCalls.acquire(b.t.ctx) != nil {
		return
	}
	calls := b.take()
	if b.refused.Load() {
		for _, c := range calls {
			c.delivery.unbatched, c.delivery.err = true, errNoBatchResult
		}
	} else if len(calls) > 0 {
		began := time.Now()
		calls = b.send(calls)
		b.resize(time.Since(began))
	}
	b.endRequest()
	for _, c := range calls {
		close(c.done)
	}
}

func (b *batcher) resize(took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if took > slowBatch {
		b.size = max(b.size*3/4, batchCallsMin)
	} else {
		b.size = min(b.size+1, batchCallsMax)
	}
}

// take removes the calls of one batch from the queue. The caller must call endRequest.
func (b *batcher) take() (calls []*batchedCall) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight++
	for len(b.queue) > 0 && len(calls) < b.size {
		if c := b.queue[0]; !c.decided.Load() {
			c.timer.leaveQueue()
			calls = append(calls, c)
		}
		b.queue[0], b.queue = nil, b.queue[1:]
	}
	if len(b.queue) > 0 {
		go b.flush()
	}
	return calls
}

// send makes one request, and returns the calls that were not withdrawn, with their results.
func (b *batcher) send(calls []*batchedCall) []*batchedCall {
	req := request{path: b.path + "/batch", payload: encodeBatch(calls), hedgeDelay: calls[0].hedgeDelay, isBatch: true}
	limits := make([]context.Context, len(calls))
	for i, c := range calls {
		limits[i] = c.limit
	}
	ctx, cancel := untilAll(b.t.ctx, limits)
	defer cancel()
	// A call that ends while the batch is connecting has had no effect, so it must not be sent.
	req.onConnect = sync.OnceFunc(func() {
		count := len(calls)
		if calls = slices.DeleteFunc(calls, func(c *batchedCall) bool { return c.decided.Swap(true) }); len(calls) < count {
			// The Content-Length is already fixed.
			copy(req.payload, bytes.Repeat([]byte(" "), len(req.payload)))
			copy(req.payload, encodeBatch(calls))
		}
	})
	d := b.t.send(ctx, ctx, req)
	for i, each := range b.split(d, len(calls)) {
		calls[i].delivery = each
	}
	return calls
}

// split turns the result of a batch into those of its calls.
func (b *batcher) split(d delivery, calls int) []delivery {
	if d.unbatched && !b.refused.Swap(true) {
		time.AfterFunc(unbatchedPeriod, func() { b.refused.Store(false) })
	}
	var response struct {
		Results []struct {
			Result json.RawMessage
			Error  *wireError
		}
	}
	if d.err == nil {
		d.err = decodeResponse(d.content, &response)
	}
	results := slices.Repeat([]delivery{d}, calls)
	for i := range results {
		switch {
		case d.err != nil:
		case len(response.Results) != calls:
			results[i].err = errNoBatchResult
		case response.Results[i].Error != nil:
			results[i].err = response.Results[i].Error.toError()
		default:
			results[i].content = response.Results[i].Result
		}
	}
	return results
}

// encodeBatch returns the body of a batch. The IDs come from newRequestID, and need no escaping.
func encodeBatch(calls []*batchedCall) []byte {
	const framing = len(`{"request_id":"","request":},`)
	size := framing
	for _, c := range calls {
		size += framing + len(c.id) + len(c.payload)
	}
	body := append(make([]byte, 0, size), `{"calls":[`...)
	for _, c := range calls {
		body = append(append(body, `{"request_id":"`...), c.id...)
		body = append(append(body, `","request":`...), c.payload...)
		body = append(body, "},"...)
	}
	return append(bytes.TrimSuffix(body, []byte(",")), "]}"...)
}
