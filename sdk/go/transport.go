package baton

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"
)

// longPoll is the longest wait of one request. By default, Envoy ends a response after 15 s.
const longPoll = 10 * time.Second

// transport sends calls, with retries, failover and login.
type transport struct {
	endpoints  *endpoints
	auth       *authenticator
	timeout    time.Duration
	log        *slog.Logger
	warnings   warnings
	shortCalls semaphore
	meetsFloor atomic.Bool  // set once checkFloor has passed
	polls      atomic.Int32 // unary calls in progress in laneLong
	responded  atomic.Int64 // the uptime at the latest final response in laneShort
	batchers   map[string]*batcher
	// hedgeDelay replaces the random delay in tests.
	hedgeDelay time.Duration

	ctx    context.Context // ends when the transport is closed
	cancel context.CancelCauseFunc
}

func newTransport(o Options) (*transport, error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	endpoints, err := newEndpoints(ctx, o)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	t := &transport{
		endpoints:  endpoints,
		auth:       newAuthenticator(o),
		timeout:    o.Timeout,
		log:        slog.New(guardedHandler{o.Logger.Handler()}),
		shortCalls: make(semaphore, shortCallsMax),
		ctx:        ctx,
		cancel:     cancel,
		batchers:   map[string]*batcher{},
	}
	for _, path := range batchedPaths {
		t.batchers[path] = &batcher{t: t, path: path, size: batchCallsMax}
	}
	return t, nil
}

// close aborts all calls and closes all connections.
func (t *transport) close() {
	t.cancel(closedError())
	t.endpoints.current().closeIfLeft()
	for _, member := range t.endpoints.all {
		member.shortcut.closeIfLeft()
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
	if req.lane == laneLong {
		t.polls.Add(1)
		defer t.polls.Add(-1)
	}
	d, err := t.retry(ctx, req, out)
	return d.started, err
}

// retrier is the state of one call across its attempts.
type retrier struct {
	*transport
	req   request
	timer callTimer

	failures map[int]error // the last one of each endpoint, by index
	last     error
	// The numbers of failovers, backoffs and rejected tokens so far.
	failovers, backoffs, logins int
	inDoubt                     bool
}

// retry repeats a request until it gets a final response, and decodes that, or the first message of
// a stream, into out. The caller closes the returned stream, which lives until ctx ends.
func (t *transport) retry(ctx context.Context, req request, out any) (_ delivery, err error) {
	if req.payload, err = encode(req.body); err != nil {
		return delivery{}, err
	}
	r := retrier{transport: t, req: req}
	r.timer.responded = &t.responded
	// limit ends the retries. It is separate from ctx, because an open stream outlives it.
	limit := ctx
	if !req.persistent {
		var stop func()
		limit, stop = r.timer.start(ctx, t.timeout+req.wait)
		defer stop()
	}
	for ; limit.Err() == nil; r.req = r.req.retried() {
		r.req.hedgeDelay = t.hedgeDelayOf(ctx, r.req)
		d := r.sendInTurn(ctx, limit)
		if d.err = r.assess(d, out); d.err == nil {
			return d, nil
		}
		d.stream.close()
		if d.unbatched {
			continue
		}
		if limit.Err() == nil && d.failedAtShortcut() {
			r.shun(d.route, d.err)
			continue
		}
		if limit.Err() != nil && isRetriable(d.err) {
			if d.overdue {
				r.last = errNoResponse
			}
			break
		}
		pause, err := r.handle(d)
		if err != nil {
			return delivery{}, err
		}
		if req.isSessionStream || req.optional && !r.inDoubt {
			break
		}
		if pause {
			sleep(limit, min(backoff(r.backoffs), r.req.hedgeDelay/2))
			r.backoffs++
		}
	}
	return delivery{}, r.giveUp(contextError(ctx))
}

// sendInTurn waits for a batch or a connection slot, and sends the call. Hedges need no slot, and
// the call keeps its own, so a slow cluster gets no more calls at a time than a fast one.
func (r *retrier) sendInTurn(ctx, limit context.Context) delivery {
	if r.req.lane == laneShort && !r.req.urgent {
		if b := r.batchers[r.req.path]; b.accepts(r.req) {
			return b.sendInTurn(ctx, limit, r)
		}
		r.timer.enterQueue()
		if r.shortCalls.acquire(limit) != nil {
			return delivery{err: limit.Err()}
		}
		defer r.shortCalls.release()
		r.timer.leaveQueue()
	}
	return r.send(ctx, limit, r.req)
}

// attempt checks the floor and logs in if necessary, and sends one request.
func (t *transport) attempt(ctx, limit context.Context, to *route, req request) delivery {
	if err := t.checkFloor(limit, req, to); err != nil {
		return delivery{route: to, err: err}
	}
	token, err := t.auth.current(limit, req, to)
	if err != nil {
		return delivery{route: to, err: err}
	}
	req.served = t.meetsFloor.Load()
	return to.exchange(ctx, limit, req, token)
}

// assess decodes the response to an attempt, records what it shows, and returns its error.
func (r *retrier) assess(d delivery, out any) error {
	if d.err == nil {
		d.err = decodeResponse(d.content, out)
	}
	if r.req.lane == laneShort && isFinal(d.err) && !d.unbatched {
		r.responded.Store(int64(uptime()))
	}
	if d.err == nil {
		r.endpoints.record(d.route, nil)
		return nil
	}
	r.inDoubt = r.inDoubt || d.inDoubt()
	if d.sent && reasonOf(d.err) == reasonUnauthenticated && r.auth.discard(r.req.path, d.token) {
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

// asksToStay reports whether a failure comes from a working member, at which the call is retried.
func asksToStay(err error) bool {
	return reasonOf(err) == reasonOverloaded || reasonOf(err) == reasonSuperseded
}

// handle reacts to a failed attempt. It returns whether to back off before the next one, or the error that ends the call.
func (r *retrier) handle(d delivery) (pause bool, final error) {
	route, err := d.route, d.err
	if !isRetriable(err) {
		e := detailsOf(err)
		e.inDoubt = r.inDoubt
		if r.req.id != "" && r.inDoubt && slices.Contains(beforeDeduplication, e.Kind) {
			e.Kind, e.Message = ErrOutcomeUnknown, r.req.path+" may have taken effect, and its retry has failed: "+e.Message
		}
		return false, &e
	}
	r.last = err
	r.endpoints.record(route, err)
	if asksToStay(err) {
		return true, nil
	}
	if err == errTokenRejected {
		r.logins++
		return r.logins > 1, nil
	}
	if r.req.mayMove(d) {
		r.failOver(route, nil, err)
	}
	if r.failures == nil {
		r.failures = map[int]error{}
	}
	r.failures[route.index] = err
	r.failovers++
	return r.failovers%len(r.endpoints.all) == 0, r.hopeless()
}

// failOver leaves from, unless the client already has. If to is nil, it moves to the next endpoint.
func (t *transport) failOver(from, to *route, failure error) {
	if to = t.endpoints.fail(from, to, failure); to != nil {
		t.scheduleFailback(to)
		t.log.Debug("baton: endpoint failed", "endpoint", from.url, "error", failure)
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
