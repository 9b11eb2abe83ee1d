package baton

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strconv"
	"strings"
	"time"
)

var errNoResponse = errors.New("no response in time")

// request describes a call. All of its attempts send the same ID.
type request struct {
	path string
	body object
	// payload is the encoded body.
	payload []byte
	lane    lane
	// id deduplicates a write. Empty for reads and for calls that are idempotent by themselves.
	id string
	// fencingToken satisfies write guards.
	fencingToken int64
	// wait is how long the server may delay the response.
	wait time.Duration
	// refresh, if set, updates the request before each attempt but the first. It must replace the body, not modify it.
	refresh func(*request)
	// hedgeDelay is the result of hedgeDelayOf for this attempt.
	hedgeDelay time.Duration
	// hedgeDelayMax is set for a call that extends a deadline. Such a call announces its hedge delay.
	hedgeDelayMax time.Duration
	// firstHedgeDelay postpones the first hedge.
	firstHedgeDelay time.Duration
	// sessionDeadline is set for a renewal, whose later hedges must reach all endpoints before then.
	sessionDeadline instant
	// cleanup marks a call that nobody waits for.
	cleanup bool
	// persistent exempts the call from Options.Timeout.
	persistent bool
	stream     bool
	// isSessionStream limits the call to one attempt without hedges, which a failback also ends.
	isSessionStream bool
	isBatch         bool
	// needsLeader makes a member without a leader fail the call at once, as it does a stream.
	needsLeader bool
	// optional ends the call after a failure, unless an attempt may have taken effect.
	optional bool
	// urgent exempts a call in laneShort from waiting for its turn.
	urgent bool
	// mayBlock keeps the call out of batches, which it could delay.
	mayBlock bool
	// onConnect, if set, runs once the request has a connection, before any of it is sent.
	onConnect func()
	// onBreak, if set, receives the failure of each stream that had opened.
	onBreak func(error)
	// served is whether the cluster has passed the floor check. After that, a bare 404 comes from a proxy.
	served bool
}

// isNative reports whether the call is Baton's own rather than etcd's.
func (r request) isNative() bool { return strings.HasPrefix(r.path, "/v1/") }

// retried returns the request for the call's next attempt.
func (r request) retried() request {
	if r.refresh != nil {
		r.refresh(&r)
		// The application's part of the body has been encoded before.
		r.payload, _ = encode(r.body)
	}
	return r
}

// mayMove reports whether a failed attempt may move the client. A proxy can refuse or cut a stream,
// and still serve all other calls.
func (r request) mayMove(d delivery) bool {
	return !r.cleanup && (!r.stream || d.status == 0 || reasonOf(d.err) != "")
}

// delivery is the result of an attempt and its hedges.
type delivery struct {
	// route is nil if the call ended while it waited for other calls.
	route *route
	// token is nil if the attempt failed before or during the login.
	token *string
	// started is a clock reading from before the request was sent.
	started instant
	// status is the HTTP status, or 0 without a response.
	status int
	// content is the body of a unary response, or the first message of a stream, whose rest is in stream.
	content []byte
	stream  *response
	// sent means that the request may have reached the server, and resent that another copy of it may have taken effect.
	sent, resent bool
	// overdue means that the attempt was hedged.
	overdue bool
	// unbatched means that the call must be retried alone.
	unbatched bool
	err       error
}

func (d delivery) isFinal() bool { return d.unbatched || isFinal(d.err) }

// inDoubt reports whether the request may have taken effect, or may still do so.
func (d delivery) inDoubt() bool {
	e := detailsOf(d.err)
	return d.resent || d.sent && (e.Reason == "" && !isTLSRejection(d.err) || e.Kind == ErrOutcomeUnknown || e.Reason == reasonAlreadyApplied)
}

// absorb discards another attempt of the same call.
func (d delivery) absorb(other delivery) delivery {
	other.stream.close()
	d.resent = d.resent || other.inDoubt()
	return d
}

// exchange sends one request, and ends with limit. A stream that has opened lives until ctx ends.
// A failover also ends a stream or a long poll, which would otherwise keep waiting at a hung member.
func (r *route) exchange(ctx, limit context.Context, req request, token *string) delivery {
	defer r.closeIfLeft()
	unlink := func() {}
	if !req.stream {
		ctx = limit
	}
	if req.isSessionStream {
		ctx, unlink = alsoUntil(ctx, r.active)
	} else if req.stream || req.lane == laneLong && req.wait > 0 {
		ctx, unlink = alsoUntil(ctx, r.ctx)
	}
	x := &response{unlink: unlink}
	x.ctx, x.cancel = context.WithCancelCause(ctx)
	if req.stream {
		defer context.AfterFunc(limit, func() { x.cancel(nil) })()
	}

	d := delivery{route: r, token: token, started: now()}
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		if !d.sent && req.onConnect != nil {
			req.onConnect()
		}
		if !d.sent && !got.WasIdle {
			// Nothing has been sent yet, so a slow handshake need not shorten a renewal's safe time.
			d.started = now()
		}
		// net/http resends the request if a pooled connection breaks.
		d.sent, d.resent = true, d.sent
	}}
	received, err := r.roundTrip(httptrace.WithClientTrace(x.ctx, trace), req, *token)
	if err == nil {
		x.body, d.status = received.Body, received.StatusCode
		d.content, err = x.first(req, d.status)
		r.noteLeader(received.Header.Get("Baton-Leader"))
	}
	d.err, d.unbatched = x.explain(err), req.isBatch && slices.Contains(batchRefusals, d.status)
	if err == nil || reasonOf(err) != "" {
		r.heard.Store(int64(uptime()))
	}
	if err == nil && req.stream {
		d.stream = x
	} else {
		x.close()
	}
	return d
}

// fetch makes one unary request, and decodes its response into out.
func (r *route) fetch(ctx context.Context, req request, token string, out any) error {
	d := r.exchange(ctx, ctx, req, &token)
	if d.err != nil {
		return d.err
	}
	return decodeResponse(d.content, out)
}

func (r *route) roundTrip(ctx context.Context, req request, token string) (*http.Response, error) {
	url := r.url + req.path
	if req.isNative() {
		url += "?fieldValidation=Strict"
	}
	out, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(req.payload))
	if err != nil {
		return nil, err
	}
	out.Header.Set("Content-Type", "application/json")
	// This empty header is not sent. It lets net/http retry if the peer has closed a pooled connection.
	out.Header["Idempotency-Key"] = nil
	if token != "" {
		out.Header.Set("Authorization", token)
	}
	if req.id != "" {
		out.Header.Set("Grpc-Metadata-Baton-Request-Id", req.id)
	}
	if req.fencingToken != 0 {
		out.Header.Set("Grpc-Metadata-Baton-Fencing-Token", strconv.FormatInt(req.fencingToken, 10))
	}
	if req.hedgeDelayMax != 0 {
		out.Header.Set("Grpc-Metadata-Baton-Attempt-Timeout", strconv.FormatInt(req.hedgeDelay.Milliseconds(), 10)+"m")
	}
	if req.needsLeader || req.stream {
		out.Header.Set("Grpc-Metadata-Hasleader", "true")
	}
	return r.pools[req.lane].RoundTrip(out)
}

// response reads the body of an HTTP response.
type response struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	unlink  func()
	body    io.ReadCloser
	decoder *json.Decoder
}

// first returns a unary response, or the first message of a stream.
func (x *response) first(req request, status int) ([]byte, error) {
	if status != http.StatusOK {
		const errorBodyMax = 64 << 10
		body, err := io.ReadAll(io.LimitReader(x.body, errorBodyMax))
		return nil, cmp.Or(err, parseFailure(req, status, body))
	}
	if !req.stream {
		return io.ReadAll(x.body)
	}
	x.decoder = json.NewDecoder(x.body)
	return x.next()
}

func decodeResponse(body []byte, out any) error {
	if string(body) == "{}" {
		return nil
	}
	if out == nil {
		out = &struct{}{}
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("malformed response: %w", err)
	}
	return nil
}

// next returns the next message of a stream, or [io.EOF] at its end.
func (x *response) next() ([]byte, error) {
	var line struct {
		Result json.RawMessage
		Error  *wireError
	}
	if err := x.decoder.Decode(&line); err != nil {
		return nil, err
	}
	if line.Error != nil {
		return nil, line.Error.toError()
	}
	return line.Result, nil
}

// explain replaces the IO error of an aborted exchange with the reason for the abort. That is never an [*Error],
// which would pass for a response.
func (x *response) explain(err error) error {
	switch cause := context.Cause(x.ctx); {
	case cause == nil, err == nil, reasonOf(err) != "" && err != cause:
		return err
	case cause == errNoResponse, cause == errFailedOver:
		return cause
	}
	return x.ctx.Err()
}

// close does nothing if x is nil.
func (x *response) close() {
	if x == nil {
		return
	}
	if x.body != nil {
		x.body.Close()
	}
	x.cancel(nil)
	x.unlink()
}
