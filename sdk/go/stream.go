package baton

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// keepaliveInterval is the longest time between two messages of a healthy stream.
const keepaliveInterval = 10 * time.Second

// reopenJitter spreads the reconnects of the clients whose streams break together.
const reopenJitter = 200 * time.Millisecond

// silenceLimit is the time without a message after which a stream counts as broken.
func silenceLimit(keepalive time.Duration) time.Duration { return 2*keepalive + time.Second }

// stream yields the messages of a server stream, and reopens it after a failure. The last item has an error, unless the
// consumer stops first. Once a message has arrived, the stream outlasts any outage.
func stream[M any](ctx context.Context, t *transport, req request, keepalive time.Duration) iter.Seq2[M, error] {
	req.lane, req.stream = laneLong, true
	return func(yield func(M, error) bool) {
		ctx, cancel := alsoUntil(ctx, t.ctx)
		defer cancel()
		req := req
		var none M
		for {
			var first M
			d, err := t.retry(ctx, req, &first)
			if err != nil {
				yield(none, err)
				return
			}
			req.persistent = true
			err = consume(d.stream, first, silenceLimit(keepalive), yield)
			if err != nil && req.onBreak != nil {
				req.onBreak(err)
			}
			if err == nil {
				return
			}
			if !t.streamBroke(d.route, err) {
				yield(none, err)
				return
			}
			sleep(ctx, backoff(0)+rand.N(reopenJitter))
		}
	}
}

// streamBroke handles the failure of an open stream, and reports whether to reopen it. Only Baton's
// own word moves the client: a proxy may end or stall any response, and the next attempt finds out
// whether the member is down.
func (t *transport) streamBroke(r *route, err error) bool {
	if isRetriable(err) && reasonOf(err) != "" && !asksToStay(err) {
		t.failOver(r, nil, err)
	}
	return isRetriable(err) || reasonOf(err) == reasonUnauthenticated
}

// consume yields the messages of one response until it fails. It returns nil if the consumer has stopped.
func consume[M any](x *response, message M, silence time.Duration, yield func(M, error) bool) error {
	defer x.close()
	// A slow consumer is not a silent server.
	for yield(message, nil) {
		timer := time.AfterFunc(silence, func() { x.cancel(errNoResponse) })
		content, err := x.next()
		timer.Stop()
		var next M
		if err == nil {
			err = decodeResponse(content, &next)
		}
		if err != nil {
			return x.explain(err)
		}
		message = next
	}
	return nil
}

// awaitMessage reads a stream until done accepts a message. A wait that reaches the deadline of ctx fails with [ErrBusy].
func awaitMessage[M any](ctx context.Context, t *transport, path string, body object, busy string, done func(M) bool) error {
	waiting := false
	for message, err := range stream[M](ctx, t, request{path: path, body: body}, keepaliveInterval) {
		switch {
		case err != nil && waiting:
			return waitError(err, "%s", busy)
		case err != nil:
			return err
		case done(message):
			return nil
		}
		waiting = true
	}
	panic("baton: a stream ended without an error")
}
