package baton

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"
)

const (
	// firstAttemptTimeout is the cost of a silent endpoint. It doubles whenever all endpoints have been too slow.
	firstAttemptTimeout = 1500 * time.Millisecond
	attemptTimeoutMin   = 200 * time.Millisecond
	// longPoll is the longest wait of one request. It is well below the idle timeout of common proxies.
	longPoll = 20 * time.Second
)

// transport sends calls, with retries, failover and login.
type transport struct {
	endpoints  *endpoints
	auth       *authenticator
	timeout    time.Duration
	log        *slog.Logger
	shortCalls semaphore
	served     atomic.Bool  // see request.served
	renewals   atomic.Int32 // calls in progress in laneRenewal

	ctx    context.Context // ends when the transport is closed
	cancel context.CancelCauseFunc
}

func newTransport(o Options) (*transport, error) {
	endpoints, err := newEndpoints(o)
	if err != nil {
		return nil, err
	}
	t := &transport{
		endpoints:  endpoints,
		auth:       newAuthenticator(o),
		timeout:    o.Timeout,
		log:        slog.New(guardedHandler{o.Logger.Handler()}),
		shortCalls: make(semaphore, shortCallsMax),
	}
	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	return t, nil
}

// close aborts all calls and closes all connections.
func (t *transport) close() {
	t.cancel(closedError())
	for _, member := range t.endpoints.all {
		member.closeIdle()
	}
}

// read sends a call that is safe to repeat.
func (t *transport) read(ctx context.Context, path string, body object, out any) error {
	_, err := t.call(ctx, request{path: path, body: body}, out)
	return err
}

// write sends a call under a new request ID, so that it takes effect once.
func (t *transport) write(ctx context.Context, path string, body object, out any) error {
	_, err := t.call(ctx, request{path: path, body: body, id: newRequestID()}, out)
	return err
}

func newRequestID() string { return rand.Text() }

// call sends a unary call. It returns a clock reading from before the successful attempt was sent.
func (t *transport) call(ctx context.Context, req request, out any) (instant, error) {
	ctx, cancel := alsoUntil(ctx, t.ctx)
	defer cancel()
	x, err := t.retry(ctx, req, func(x *exchange) error { return x.read(out) })
	if err != nil {
		return 0, err
	}
	x.close()
	return x.started, nil
}

// retrier is the state of one call across its attempts.
type retrier struct {
	*transport
	req     request
	payload []byte
	receive func(*exchange) error

	failures map[*endpoint]error // the last one of each endpoint
	last     error
	address  string // of the last attempt
	// The numbers of failovers, timeouts, backoffs and rejected tokens so far.
	failovers, timeouts, backoffs, logins int
	inDoubt                               bool
}

// retry repeats a request until receive accepts the response. The caller closes the returned exchange, which lives until
// ctx ends.
func (t *transport) retry(ctx context.Context, req request, receive func(*exchange) error) (*exchange, error) {
	payload, err := encode(req.body)
	if err != nil {
		return nil, err
	}
	r := retrier{transport: t, req: req, payload: append(payload, req.trailer...), receive: receive}
	if req.lane == laneRenewal {
		t.renewals.Add(1)
		defer t.renewals.Add(-1)
	}
	// limit ends the retries. It is separate from ctx, because an open stream outlives it.
	limit := ctx
	if !req.persistent {
		var cancel context.CancelFunc
		limit, cancel = context.WithTimeout(ctx, t.timeout+req.wait)
		defer cancel()
	}
	base := cmp.Or(req.attemptTimeout, firstAttemptTimeout)
	if deadline, ok := limit.Deadline(); ok && t.endpoints.canFailOver() {
		// Otherwise, calls with short deadlines would never leave a silent endpoint.
		base = min(base, max(time.Until(deadline)/2, attemptTimeoutMin))
	}
	for limit.Err() == nil {
		if req.deferral > 0 && !t.endpoints.awaitServing(limit, req.deferral) && t.renewals.Load() > 0 {
			continue
		}
		if req.lane == laneShort && t.shortCalls.acquire(limit) != nil {
			break
		}
		route := t.endpoints.current()
		x, err := r.attempt(ctx, limit, route, base<<min(r.timeouts/len(t.endpoints.all), 3))
		if req.lane == laneShort {
			t.shortCalls.release()
		}
		if err == nil {
			t.endpoints.succeed(route, x.connecting)
			if req.isNative() {
				t.served.Store(true)
			}
			return x, nil
		}
		if limit.Err() != nil && isRetriable(err) {
			break
		}
		pause, err := r.handle(route, err)
		if err != nil {
			return nil, err
		}
		if r.req.waitsOnce && r.req.wait > 0 {
			body := maps.Clone(req.body)
			delete(body, "wait_ms")
			r.req.wait = 0
			if r.payload, err = encode(body); err != nil {
				return nil, err
			}
		}
		if pause {
			sleep(limit, min(backoff(r.backoffs), base/2))
			r.backoffs++
		}
	}
	return nil, r.giveUp(contextError(ctx))
}

// attempt logs in if necessary, and sends the request once.
func (r *retrier) attempt(ctx, limit context.Context, route *route, timeout time.Duration) (*exchange, error) {
	r.address = ""
	token, err := r.auth.current(limit, r.req.path, route, timeout)
	if err != nil {
		return nil, err
	}
	x := newExchange(ctx, route, r.req.lane, timeout+r.req.wait)
	stop := context.AfterFunc(limit, x.cleanup)
	r.req.served = r.served.Load()
	if err = x.send(r.req, r.payload, *token); err == nil {
		err = r.receive(x)
	}
	stop()
	if err == nil {
		return x, nil
	}
	x.close()
	r.address = x.address
	r.inDoubt = r.inDoubt || x.sends.Load() > 1
	switch e := detailsOf(err); {
	case e.Reason == "":
		r.inDoubt = r.inDoubt || x.sends.Load() > 0 && !isTLSRejection(err)
	case e.Kind == ErrOutcomeUnknown, e.Reason == reasonAlreadyApplied:
		r.inDoubt = true
	case e.Reason == reasonUnauthenticated && r.auth.discard(r.req.path, token):
		return nil, errTokenRejected
	}
	return nil, err
}

var errTokenRejected = errors.New("the server has rejected the auth token")

// isRetriable reports whether another attempt can succeed. Every failure that is not a response of Baton is retriable.
func isRetriable(err error) bool {
	e, isResponse := err.(*Error)
	return !isResponse || e.Kind == ErrUnavailable || e.Kind == ErrOutcomeUnknown || e.Kind == ErrUnsupported
}

// handle reacts to a failed attempt. It returns whether to back off before the next one, or the error that ends the call.
func (r *retrier) handle(route *route, err error) (pause bool, final error) {
	if !isRetriable(err) {
		e := detailsOf(err)
		e.inDoubt = r.inDoubt
		return false, &e
	}
	r.last = err
	if reason := reasonOf(err); reason == reasonOverloaded || reason == reasonSuperseded {
		r.endpoints.record(route, err)
		return true, nil
	}
	if err == errTokenRejected {
		r.endpoints.record(route, err)
		r.logins++
		return r.logins > 1, nil
	}
	if err == errNoResponse {
		r.timeouts++
	}
	r.failOver(route, r.address, err)
	if r.failures == nil {
		r.failures = map[*endpoint]error{}
	}
	r.failures[route.endpoint] = err
	r.failovers++
	return r.failovers%len(r.endpoints.all) == 0, r.hopeless()
}

func (t *transport) failOver(route *route, address string, err error) {
	if t.endpoints.fail(route, address, err) {
		t.log.Debug("baton: endpoint failed", "endpoint", route.url, "error", err)
	}
}

// hopeless returns an error once every endpoint has failed in a way that waiting does not fix.
func (r *retrier) hopeless() error {
	if len(r.failures) < len(r.endpoints.all) || r.req.id != "" && r.inDoubt {
		return nil
	}
	var unsupported error
	for _, failure := range r.failures {
		if reasonOf(failure) == reasonUnsupported {
			unsupported = failure
		} else if !isTLSRejection(failure) {
			return nil
		}
	}
	return cmp.Or(unsupported, r.giveUp(nil))
}

// giveUp returns the error of a call that got no final response. cause is the error of its context, if that has ended.
func (r *retrier) giveUp(cause error) error {
	e := &Error{Kind: ErrUnavailable, Message: r.endpoints.describe(), Reason: reasonOf(r.last), cause: cause, inDoubt: r.inDoubt}
	switch {
	case r.req.id != "" && r.inDoubt:
		e.Kind, e.Message = ErrOutcomeUnknown, r.req.path+" may have taken effect: "+e.Message
	case errors.Is(cause, ErrClosed):
		return closedError()
	case cause != nil && (r.last == nil || !errors.Is(cause, context.DeadlineExceeded)):
		return cause
	}
	return e
}
