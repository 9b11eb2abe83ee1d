package baton

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// firstAttemptTimeout is the cost of a silent endpoint. It doubles whenever all endpoints have been too slow.
	firstAttemptTimeout = 1500 * time.Millisecond
	attemptTimeoutMin   = 200 * time.Millisecond
	// longPoll is the longest wait of one request. By default, Envoy ends a response after 15 s.
	longPoll = 10 * time.Second
)

// transport sends calls, with retries, failover and login.
type transport struct {
	endpoints  *endpoints
	auth       *authenticator
	timeout    time.Duration
	log        *slog.Logger
	shortCalls semaphore
	meetsFloor atomic.Bool  // set once checkFloor has passed
	served     atomic.Bool  // see request.served
	renewals   atomic.Int32 // calls in progress in laneRenewal
	responded  atomic.Int64 // the uptime at the latest final response in laneShort
	roundTrip  atomic.Int64 // how long the latest renewal took, or 0 without a session
	batchers   map[batchKind]*batcher
	// attemptTimeout replaces firstAttemptTimeout in tests.
	attemptTimeout time.Duration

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
		batchers:   map[batchKind]*batcher{},
	}
	for _, path := range batchedPaths {
		for _, kind := range []batchKind{{path, false}, {path, true}} {
			t.batchers[kind] = &batcher{t: t, batchKind: kind, size: batchCallsMax}
		}
	}
	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	return t, nil
}

// close aborts all calls and closes all connections.
func (t *transport) close() {
	t.cancel(closedError())
	for _, member := range t.endpoints.snapshot() {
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
	x, err := t.retry(ctx, req, out, (*exchange).readAll)
	if err != nil {
		return 0, err
	}
	return x.started, nil
}

// retrier is the state of one call across its attempts.
type retrier struct {
	*transport
	req     request
	payload []byte
	receive func(*exchange) error
	out     any
	timer   callTimer

	failures map[int]error // the last one of each endpoint, by index
	last     error
	// The numbers of failovers, timeouts, backoffs and rejected tokens so far.
	failovers, timeouts, backoffs, logins int
	inDoubt                               bool
	// late is the first final response to an overdue attempt.
	late atomic.Pointer[delivery]
}

// retry repeats a request until receive accepts the response, and decodes a unary one into out.
// The caller closes the returned exchange of a stream, which lives until ctx ends.
func (t *transport) retry(ctx context.Context, req request, out any, receive func(*exchange) error) (*exchange, error) {
	payload, err := encode(req.body)
	if err != nil {
		return nil, err
	}
	r := retrier{transport: t, req: req, payload: payload, receive: receive, out: out}
	r.timer.responded = &t.responded
	if req.lane == laneRenewal {
		t.renewals.Add(1)
		defer t.renewals.Add(-1)
	}
	// limit ends the retries. It is separate from ctx, because an open stream outlives it.
	limit, left := ctx, time.Duration(math.MaxInt64)
	if !req.persistent {
		var stop func()
		left = t.timeout + req.wait
		limit, stop = r.timer.start(ctx, left)
		defer stop()
	}
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	base := cmp.Or(req.attemptTimeout, t.attemptTimeout, firstAttemptTimeout)
	if left/2 < base && t.endpoints.canFailOver() {
		// Otherwise, calls with short deadlines would never leave a silent endpoint.
		// On a slow cluster, they would leave every endpoint, which keeps the watch closed.
		base = min(base, max(left/2, attemptTimeoutMin, 2*time.Duration(t.roundTrip.Load())))
	}
	for limit.Err() == nil {
		if req.deferral > 0 && !t.endpoints.awaitServing(limit, req.deferral) && t.renewals.Load() > 0 {
			continue
		}
		if r.req.onLate == nil && req.steady != nil && req.steady() {
			limit = r.becomeSteady(limit)
		}
		timeout := base << min(r.timeouts/len(t.endpoints.all), 3)
		if req.attemptTimeout == 0 && time.Duration(t.roundTrip.Load()) > firstAttemptTimeout {
			// Otherwise every call would fail over, which keeps the watch closed.
			timeout = max(timeout, 2*firstAttemptTimeout)
		}
		d := r.attempt(ctx, limit, timeout)
		err := r.assess(d)
		if d.unbatched {
			continue
		}
		if err == nil {
			return d.x, nil
		}
		if limit.Err() != nil && isRetriable(err) {
			break
		}
		pause, err := r.handle(d.route, d.address, err)
		if err != nil {
			return nil, err
		}
		if req.optional && !r.inDoubt {
			break
		}
		if r.req.waitsOnce && r.req.wait > 0 {
			body := maps.Clone(req.body)
			delete(body, "wait_ms")
			r.req.wait = 0
			if r.payload, err = encode(body); err != nil {
				return nil, err
			}
		}
		if pause && d.err != errOverdue {
			sleep(limit, min(backoff(r.backoffs), base/2))
			r.backoffs++
		}
	}
	if d := r.late.Load(); d != nil {
		return d.x, r.assess(*d)
	}
	return nil, r.giveUp(contextError(ctx))
}

// delivery is the result of one attempt.
type delivery struct {
	// route is nil if the call ended while it waited for other calls.
	route *route
	// token is nil if the attempt failed before or during the login, or is overdue.
	token *string
	// x is nil if no request was completed. The calls of a batch share it.
	x *exchange
	// These fields are those of the exchange, if there was one.
	address       string
	sends, status int
	content       []byte
	// unbatched means that the call must be retried alone.
	unbatched bool
	err       error
}

// attempt waits for the call's turn, and sends it once.
func (r *retrier) attempt(ctx, limit context.Context, timeout time.Duration) delivery {
	if r.req.lane == laneShort && !r.req.urgent {
		if b := r.batchers[batchKind{r.req.path, r.req.onLate != nil}]; b.accepts(r) {
			return b.attempt(ctx, limit, r, timeout)
		}
		r.timer.enterQueue()
		if r.shortCalls.acquire(limit) != nil {
			return delivery{err: limit.Err()}
		}
		defer r.shortCalls.release()
		r.timer.leaveQueue()
	}
	return r.send(ctx, limit, r.req, r.payload, timeout, r.receive)
}

// send checks the floor and logs in if necessary, and sends one request to the current endpoint.
func (t *transport) send(ctx, limit context.Context, req request, payload []byte, timeout time.Duration, receive func(*exchange) error) delivery {
	route := t.endpoints.current()
	if address, err := t.checkFloor(limit, req, route, timeout); err != nil {
		return delivery{route: route, address: address, err: err}
	}
	token, err := t.auth.current(limit, req, route, timeout)
	if err != nil {
		return delivery{route: route, err: err}
	}
	x := newExchange(ctx, route, req, timeout+req.wait)
	req.served = t.served.Load()
	complete := func() delivery {
		stop := context.AfterFunc(limit, x.cleanup)
		err := x.send(req, payload, *token)
		if err == nil {
			err = receive(x)
		}
		stop()
		if err != nil || !req.stream {
			x.close()
		}
		return delivery{route: route, token: token, x: x, address: x.peer(), sends: int(x.sends.Load()),
			status: x.status, content: x.content, err: err}
	}
	if req.onLate != nil {
		return x.leaveOpen(complete, req.onLate)
	}
	return complete()
}

// assess decodes the response to an attempt, records what it shows, and returns its error.
func (r *retrier) assess(d delivery) error {
	if d.err == nil && !r.req.stream {
		d.err = decodeResponse(d.content, r.out)
	}
	if r.req.lane == laneShort && isFinal(d.err) && !d.unbatched {
		r.responded.Store(int64(uptime()))
	}
	if d.err == nil {
		r.endpoints.succeed(d.route, d.x.connecting)
		if r.req.isNative() {
			r.served.Store(true)
		}
	}
	if d.err == nil || d.sends == 0 {
		return d.err
	}
	r.inDoubt = r.inDoubt || d.sends > 1
	switch e := detailsOf(d.err); {
	case e.Reason == "":
		r.inDoubt = r.inDoubt || !isTLSRejection(d.err)
	case e.Kind == ErrOutcomeUnknown, e.Reason == reasonAlreadyApplied:
		r.inDoubt = true
	case e.Reason == reasonUnauthenticated && r.auth.discard(r.req.path, d.token):
		return errTokenRejected
	}
	return d.err
}

// beforeDeduplication has the errors that can end a retry before a member looks up its request ID, and so say nothing about
// earlier attempts.
var beforeDeduplication = []error{ErrClosed, ErrDenied, ErrInvalid, ErrQuotaExceeded}

var errTokenRejected = errors.New("the server has rejected the auth token")

// isRetriable reports whether another attempt can succeed. Every failure that is not a response of Baton is retriable.
func isRetriable(err error) bool {
	e, isResponse := err.(*Error)
	return !isResponse || e.Kind == ErrUnavailable || e.Kind == ErrOutcomeUnknown || e.Reason == reasonUnsupported
}

// isFinal reports whether an attempt has succeeded, or was refused for good.
func isFinal(err error) bool { return err == nil || !isRetriable(err) }

// handle reacts to a failed attempt. It returns whether to back off before the next one, or the error that ends the call.
func (r *retrier) handle(route *route, address string, err error) (pause bool, final error) {
	if !isRetriable(err) {
		e := detailsOf(err)
		e.inDoubt = r.inDoubt
		if r.req.id != "" && r.inDoubt && slices.Contains(beforeDeduplication, e.Kind) {
			e.Kind, e.Message = ErrOutcomeUnknown, r.req.path+" may have taken effect, and its retry has failed: "+e.Message
		}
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
	r.failOver(route, address, err)
	if r.failures == nil {
		r.failures = map[int]error{}
	}
	r.failures[route.index] = err
	r.failovers++
	return r.failovers%len(r.endpoints.all) == 0, r.hopeless()
}

func (t *transport) failOver(route *route, address string, err error) {
	if t.endpoints.fail(route, address, err) {
		t.scheduleFailback(t.endpoints.current())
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

// outageError converts the error of a context whose deadline has passed before the cluster
// responded into [ErrUnavailable].
func (t *transport) outageError(err error) error {
	if detailsOf(err).Kind != nil || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return err
	}
	return &Error{Kind: ErrUnavailable, Message: "the cluster did not respond in time: " + t.endpoints.describe(), cause: err}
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
