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
	req.lane, req.stream, req.needsLeader = laneLong, true, true
	return func(yield func(M, error) bool) {
		ctx, cancel := alsoUntil(ctx, t.ctx)
		defer cancel()
		req := req
		var none M
		for {
			var first M
			x, err := t.retry(ctx, req, nil, func(x *exchange) error {
				first = none
				return x.next(&first)
			})
			if err != nil {
				yield(none, err)
				return
			}
			req.persistent = true
			err = consume(x, first, silenceLimit(keepalive), yield)
			if err != nil && req.onBreak != nil {
				req.onBreak(err)
			}
			switch reason := reasonOf(err); {
			case err == nil:
				return
			case ctx.Err() != nil, reason == reasonUnauthenticated, reason == reasonOverloaded:
				// The endpoint is not at fault, and the next call handles each of these.
			case isRetriable(err) && reason == "" && err != errNoResponse:
				// A proxy may end every response after some time. If the member is down, the next call fails over.
			case isRetriable(err):
				t.failOver(x.route, x.peer(), err)
			default:
				yield(none, err)
				return
			}
			sleep(ctx, backoff(0)+rand.N(reopenJitter))
		}
	}
}

// consume yields the messages of one response until it fails. It returns nil if the consumer has stopped.
func consume[M any](x *exchange, message M, silence time.Duration, yield func(M, error) bool) error {
	defer x.close()
	for {
		// A slow consumer is not a silent server.
		x.timer.Stop()
		if !yield(message, nil) {
			return nil
		}
		x.timer.Reset(silence)
		var next M
		if err := x.next(&next); err != nil {
			return err
		}
		message = next
	}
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
