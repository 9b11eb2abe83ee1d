package baton

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// requestTimeMin is the time that an acquisition with a short timeout still has for reaching the cluster.
	requestTimeMin = 2 * time.Second
	// withdrawTimeout limits the wait for the release of an acquisition that has failed.
	withdrawTimeout = 2 * time.Second
)

// errRejoin means that the acquisition needs a new hold ID or a new session.
var errRejoin = errors.New("rejoin the wait queue")

// errOvertaken means that a hold with a higher ID has ended first, so the acquisition needs a new ID.
var errOvertaken = errors.New("overtaken by a later hold")

// An AcquireOption configures the acquisition of a lock, a leadership or permits. An option that does not apply to the
// resource fails with [ErrInvalid].
type AcquireOption func(*acquisition)

// Timeout limits the wait, after which the acquisition fails with [ErrBusy]. Unlike a deadline of the context, it does not
// limit the work of [Client.WithLock]. A timeout of zero or less tries once. Default: no limit.
func Timeout(d time.Duration) AcquireOption { return func(a *acquisition) { a.timeout = &d } }

// Shared acquires a lock in shared (read) mode. Default: exclusive.
func Shared() AcquireOption { return func(a *acquisition) { a.fields["read"] = true } }

// Also acquires further locks together with the first, all or none.
func Also(names ...string) AcquireOption {
	return func(a *acquisition) {
		earlier, _ := a.fields["also"].([]string)
		a.fields["also"] = append(earlier, names...)
	}
}

// Value sets the text that other clients see for the holder or waiter.
func Value(value string) AcquireOption { return func(a *acquisition) { a.fields["value"] = value } }

// Permits sets the number of permits to acquire from a semaphore. Default: 1.
func Permits(n int) AcquireOption {
	return func(a *acquisition) {
		a.fields["permits"] = n
		a.invalid = errors.Join(a.invalid, checkPositive("Permits", n))
	}
}

func checkPositive(name string, n int) error {
	if n < 1 {
		return newError(ErrInvalid, "%s is %d, but must be at least 1", name, n)
	}
	return nil
}

// acquisition is one request for a resource. It can use several hold IDs and sessions.
type acquisition struct {
	c          *Client
	kind, name string
	fields     object
	timeout    *time.Duration
	maxHold    time.Duration
	invalid    error
	enclosing  enclosure
	// queued is set once the server has put the request into the wait queue.
	queued bool
}

func (c *Client) acquisition(kind, name string, options ...AcquireOption) *acquisition {
	a := &acquisition{c: c, kind: kind, name: name, fields: object{kind: name}}
	for _, option := range options {
		option(a)
	}
	return a
}

// try makes the acquisition fail instead of waiting.
func (a *acquisition) try() *acquisition {
	Timeout(0)(a)
	return a
}

func (a *acquisition) isTry() bool { return a.timeout != nil && *a.timeout <= 0 }

// hold returns a hold that outlives ctx.
func (a *acquisition) hold(ctx context.Context) (*Hold, error) {
	return a.begin(ctx, context.WithoutCancel(ctx), goroutineID(), true)
}

// run holds the resource while work runs.
func (a *acquisition) run(ctx context.Context, work func(context.Context, *Hold) error) error {
	h, err := a.begin(ctx, ctx, goroutineID(), false)
	if err != nil {
		return err
	}
	return h.run(work)
}

// begin acquires a hold for the application, and reports both to the hooks. The caller passes its [goroutineID], whose cost
// grows with each stack frame.
func (a *acquisition) begin(ctx, scope context.Context, goroutine string, bare bool) (*Hold, error) {
	observed := a.c.observe(ctx, Operation{Kind: OperationAcquire, Resource: a.kind, Name: a.name})
	h, err := a.admit(ctx, scope, goroutine, bare)
	observed.end(outcomeOf(err), err)
	if err == nil {
		h.observe(ctx, a.c)
	}
	return h, err
}

// admit acquires a hold that Close then waits for.
func (a *acquisition) admit(ctx, scope context.Context, goroutine string, bare bool) (*Hold, error) {
	c := a.c
	a.enclosing = enclosureOf(ctx)
	waiting := ctx
	if len(a.enclosing) > 0 {
		var unbind context.CancelFunc
		waiting, unbind = a.enclosing.bound(ctx)
		defer unbind()
	}
	// A shutdown serves only the acquisitions that running work may need.
	isNested := slices.ContainsFunc(a.enclosing, func(o *ownership) bool { return o.s.t == c.t })
	if !isNested && !c.activities.has(goroutine) && !c.tag.isOnStack() {
		var cancel context.CancelFunc
		waiting, cancel = alsoUntil(waiting, c.stopping)
		defer cancel()
	}
	h, err := a.acquire(waiting, scope)
	if err != nil {
		if ctx.Err() == nil && errors.Is(err, ErrClosed) {
			err = closedError()
		}
		return nil, a.enclosing.explain(err)
	}
	work := &activity{kind: a.kind, name: a.name, owned: &h.ownership, goroutine: goroutine, bare: bare}
	if loss := a.enclosing.loss(); loss != nil {
		err = loss
	} else if !c.activities.begin(work) {
		err = closedError()
	}
	if err != nil {
		_ = h.release(withdrawTimeout)
		return nil, err
	}
	h.endActivity = func() { c.activities.end(work) }
	if a.maxHold > 0 {
		h.limitTo(a.maxHold)
	}
	return h, nil
}

// acquire waits until ctx ends. The hold's context is a child of scope.
func (a *acquisition) acquire(ctx, scope context.Context) (*Hold, error) {
	if a.invalid != nil {
		return nil, a.invalid
	}
	sending, waiting := ctx, ctx
	if a.timeout != nil && !a.isTry() {
		var stopSending, stopWaiting context.CancelFunc
		sending, stopSending = context.WithTimeout(ctx, max(*a.timeout, requestTimeMin))
		defer stopSending()
		waiting, stopWaiting = context.WithTimeout(ctx, *a.timeout)
		defer stopWaiting()
	}
	for outages, limit := 0, now().add(a.c.t.timeout); ; {
		h, err := a.attempt(sending, waiting, scope)
		switch {
		case err == nil:
			return h, nil
		case err == errOvertaken:
			// The cluster is serving this session, however long the call has waited behind others.
			limit = now().add(a.c.t.timeout)
		case err == errRejoin && (a.queued || limit.remaining() > 0):
		case err == errRejoin:
			return nil, newError(ErrUnavailable, "could not request %s %q in time: %s", a.kind, a.name, a.c.t.endpoints.describe())
		case !a.queued && detailsOf(err).Kind != nil:
			return nil, err
		case errors.Is(err, ErrUnavailable) && sleep(waiting, backoff(outages)):
			outages++
		case errors.Is(err, ErrUnavailable):
			return nil, a.timedOut(contextError(waiting))
		default:
			return nil, a.timedOut(err)
		}
	}
}

func (a *acquisition) timedOut(err error) error {
	return waitError(err, "%s %q was not acquired in time", a.kind, a.name)
}

// attempt acquires with one hold ID.
func (a *acquisition) attempt(sending, waiting, scope context.Context) (*Hold, error) {
	if err := contextError(sending); err != nil {
		return nil, err
	}
	if loss := a.enclosing.loss(); loss != nil {
		return nil, loss
	}
	s, err := a.c.session(sending)
	if err != nil {
		return nil, err
	}
	// The server refuses a candidate with a priority until the session's previous candidacy has been released.
	if a.fields["priority"] != nil && s.isResigning(a.name) {
		sleep(sending, backoff(0))
		return nil, errRejoin
	}
	h, parent := s.newHold(scope, a.enclosing, a.kind, a.name)
	if h == nil {
		return nil, errRejoin
	}
	h.also, _ = a.fields["also"].([]string)
	body := object{"session": s.id, "id": h.id, "parent": parent, "no_wait": a.isTry()}
	maps.Copy(body, a.fields)
	var status holdStatus
	var sent bool
	req := request{path: "/v1/session/acquire", body: body, mayBlock: a.fields["priority"] != nil, sent: &sent}
	if _, err = s.call(sending, req, &status); err == nil {
		if err = a.await(waiting, h, status); err == nil {
			return h, nil
		}
	}

	e, alive := detailsOf(err), s.alive()
	switch {
	case e.Reason == reasonBusy, e.Reason == reasonStaleHoldID, !alive:
		h.forget()
	case !sent:
		// A release would make the IDs of all calls that are still queued stale.
		h.forget()
	case e.Kind == ErrUnavailable:
		s.releaseLater(h)
		h.forget()
	default:
		_ = h.release(withdrawTimeout)
	}
	if e.Reason == reasonStaleHoldID && !h.isNewest() {
		return nil, errOvertaken
	}
	if e.Reason == reasonStaleHoldID || !alive {
		return nil, errRejoin
	}
	if e.Kind == ErrInvalid && strings.Contains(e.Message, `unknown field "priority"`) {
		err = wireError{Reason: reasonUnsupported, Message: "the server does not support priorities; upgrade it"}.toError()
	}
	return nil, err
}

// await waits for the grant of a hold, whose Acquire call has returned status.
func (a *acquisition) await(ctx context.Context, h *Hold, status holdStatus) error {
	if status.ID != h.id {
		return newError(ErrUnavailable, "the response to /v1/session/acquire is for hold %d instead of %d", status.ID, h.id)
	}
	h.s.lock()
	if h.streamed {
		// A drain can be undone, and the stream's status may be the newer one.
		status.Draining = h.draining
	}
	h.applyLocked(status)
	h.s.unlock()
	for {
		h.s.lock()
		loss, held, exceedsLimit := h.errLocked(), h.held, h.exceedsLimit
		h.s.unlock()
		switch {
		case loss != nil:
			return loss
		case held:
			return nil
		case exceedsLimit:
			return newError(ErrConflict, "the limit of semaphore %q has been lowered below the requested permits", a.name)
		case a.isTry():
			return newError(ErrBusy, "%s %q is not available", a.kind, a.name)
		}
		a.queued = true
		select {
		case <-h.changed:
		case <-h.s.ctx.Done():
		case <-ctx.Done():
			return contextError(ctx)
		}
	}
}
