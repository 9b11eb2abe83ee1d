package baton

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

var errNoResponse = errors.New("no response in time")

// request describes a call. All of its attempts send the same body and ID.
type request struct {
	path string
	body object
	lane lane
	// id deduplicates a write. Empty for reads and for calls that are idempotent by themselves.
	id string
	// fencingToken satisfies write guards.
	fencingToken int64
	// wait is how long the server may delay the response.
	wait time.Duration
	// waitsOnce makes retries omit wait_ms, because the response extends a deadline that is approaching.
	waitsOnce bool
	// attemptTimeout replaces firstAttemptTimeout.
	attemptTimeout time.Duration
	// steady, if set, is asked before each attempt whether to call becomeSteady.
	steady func() bool
	// onLate, if set, keeps an attempt open after its timeout, and receives its result.
	onLate func(delivery)
	// persistent exempts the call from Options.Timeout.
	persistent bool
	stream     bool
	// needsLeader makes a member without a leader fail the call at once.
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
	// deferral is how long each attempt waits for the endpoint to serve another call first.
	deferral time.Duration
	// served is whether the cluster has served this client a call under /v1/. After that, a bare 404 comes from a proxy.
	served bool
}

// isNative reports whether the call is Baton's own rather than etcd's.
func (r request) isNative() bool { return strings.HasPrefix(r.path, "/v1/") }

// exchange is one HTTP request and its response.
type exchange struct {
	route *route
	// started is a clock reading from before the request was sent.
	started instant
	// sends counts how often the request may have reached the server. net/http resends it if a pooled connection breaks.
	sends   atomic.Int32
	address atomic.Value // see peer
	// connecting is how long the exchange waited for its connection.
	connecting time.Duration
	// status is the HTTP status, or 0 without a response.
	status int
	// content is the body of a unary response.
	content []byte

	ctx     context.Context
	timeout time.Duration
	timer   *time.Timer // aborts the exchange, or notifies overdue if that is set
	overdue chan struct{}
	cleanup func()
	body    io.ReadCloser
	decoder *json.Decoder
}

// newExchange starts the timeout. A failover also aborts the exchange if it is in the long lane, and a failback if
// it is deferred.
func newExchange(ctx context.Context, r *route, req request, timeout time.Duration) *exchange {
	unlink := func() {}
	if req.deferral > 0 {
		ctx, unlink = alsoUntil(ctx, r.active)
	} else if req.lane == laneLong && req.onLate == nil {
		ctx, unlink = alsoUntil(ctx, r.ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	x := &exchange{route: r, started: now(), ctx: ctx, timeout: timeout}
	onTimeout := func() { cancel(errNoResponse) }
	if req.onLate != nil {
		x.overdue = make(chan struct{}, 1)
		onTimeout = func() { notify(x.overdue) }
	}
	x.timer = time.AfterFunc(timeout, onTimeout)
	x.cleanup = func() {
		cancel(nil)
		unlink()
	}
	return x
}

// peer returns the address of the connection, or "" while there is none.
func (x *exchange) peer() string {
	address, _ := x.address.Load().(string)
	return address
}

// send returns once the response has begun with the status 200.
func (x *exchange) send(req request, payload []byte, token string) error {
	url := x.route.url + req.path
	if req.isNative() {
		url += "?fieldValidation=Strict"
	}
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		isFirst := x.sends.Add(1) == 1
		if isFirst && req.onConnect != nil {
			req.onConnect()
		}
		x.address.Store(got.Conn.RemoteAddr().String())
		x.connecting = -x.started.remaining()
		if isFirst && !got.WasIdle {
			// Nothing has been sent yet, so a slow handshake need not shorten a renewal's safe time.
			x.started = now()
		}
		if !got.WasIdle {
			// A member that has just completed a handshake is not hung, and abandoning it would cost another handshake.
			// Nor is one that has just responded, which frees a connection for a dialing request.
			x.timer.Reset(x.timeout)
		}
	}}
	out, err := http.NewRequestWithContext(httptrace.WithClientTrace(x.ctx, trace), http.MethodPost, url, bytes.NewReader(payload))
	if err != nil {
		return err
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
	if req.attemptTimeout != 0 {
		out.Header.Set("Grpc-Metadata-Baton-Attempt-Timeout", strconv.FormatInt(req.attemptTimeout.Milliseconds(), 10)+"m")
	}
	if req.needsLeader {
		out.Header.Set("Grpc-Metadata-Hasleader", "true")
	}
	response, err := x.route.pools[req.lane].RoundTrip(out)
	if err != nil {
		return x.explain(err)
	}
	x.body, x.status = response.Body, response.StatusCode
	if response.StatusCode != http.StatusOK {
		const errorBodyMax = 64 << 10
		body, err := io.ReadAll(io.LimitReader(x.body, errorBodyMax))
		if err != nil {
			return x.explain(err)
		}
		return parseFailure(req, response.StatusCode, body)
	}
	return nil
}

// readAll receives a unary response.
func (x *exchange) readAll() (err error) {
	if x.content, err = io.ReadAll(x.body); err != nil {
		return x.explain(err)
	}
	return nil
}

// read decodes a unary response into out, which may be nil.
func (x *exchange) read(out any) error {
	if err := x.readAll(); err != nil {
		return err
	}
	return decodeResponse(x.content, out)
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

// next decodes the next message of a stream into out. It returns [io.EOF] at the end of the stream.
func (x *exchange) next(out any) error {
	if x.decoder == nil {
		x.decoder = json.NewDecoder(x.body)
	}
	var line struct {
		Result json.RawMessage
		Error  *wireError
	}
	if err := x.decoder.Decode(&line); err != nil {
		return x.explain(err)
	}
	if line.Error != nil {
		return line.Error.toError()
	}
	if err := json.Unmarshal(line.Result, out); err != nil {
		return fmt.Errorf("malformed stream message: %w", err)
	}
	return nil
}

// explain replaces the IO error of an aborted exchange with the reason for the abort. The result is never an [*Error],
// which would pass for a response.
func (x *exchange) explain(err error) error {
	switch cause := context.Cause(x.ctx); cause {
	case nil:
		return err
	case errNoResponse, errFailedOver:
		return cause
	}
	return x.ctx.Err()
}

func (x *exchange) close() {
	x.timer.Stop()
	if x.body != nil {
		x.body.Close()
	}
	x.cleanup()
}
