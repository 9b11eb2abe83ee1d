package baton

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

// allowance is the time beyond its timeout that an acquisition has for the cluster's responses.
const allowance = time.Second

// errRejoin means that the acquisition needs a live session.
var errRejoin = errors.New("rejoin the wait queue")

// errTimedOut means that the timeout has passed in the wait queue.
var errTimedOut = errors.New("timed out in the wait queue")

// An AcquireOption configures the acquisition of a lock, a leadership or permits. An option that does not apply to the
// resource fails with [ErrInvalid].
type AcquireOption func(*acquisition)

// Timeout limits the wait, after which the acquisition asks the cluster once more. It then succeeds,
// or fails with [ErrBusy], or with [ErrUnavailable] if the cluster does not respond within one more
// second. Unlike a deadline of the context, it does not limit the work of [Client.WithLock]. A
// timeout of zero or less tries once. Default: no limit.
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
	// due is the end of a positive timeout.
	due     time.Time
	maxHold time.Duration
	invalid error
	// releasesInBackground is set by [BackgroundRelease].
	releasesInBackground bool
	enclosing            enclosure
	// queued is set once the server has put the request into the wait queue.
	queued bool
	// onAccepted, if set, is called whenever the cluster accepts the request.
	onAccepted func()
	// onTerm is set by [OnTerm], which only a candidate accepts.
	onTerm func(bool, *Hold)
}

func (c *Client) acquisition(kind, name string, options ...AcquireOption) *acquisition {
	a := &acquisition{c: c, kind: kind, name: name, fields: object{kind: name}}
	for _, option := range options {
		option(a)
	}
	if a.timeout != nil && !a.isTry() {
		// The min guards against an overflow.
		a.due = time.Now().Add(min(*a.timeout, 1<<62))
	}
	return a
}

// try makes the acquisition fail instead of waiting.
func (a *acquisition) try() *acquisition {
	Timeout(0)(a)
	a.due = time.Time{}
	return a
}

func (a *acquisition) isTry() bool { return a.timeout != nil && *a.timeout <= 0 }

func (a *acquisition) value() string {
	value, _ := a.fields["value"].(string)
	return value
}

// hold returns a hold that outlives ctx.
func (a *acquisition) hold(ctx context.Context) (*Hold, error) {
	return a.begin(ctx, context.WithoutCancel(ctx), true)
}

// run holds the resource while work runs.
func (a *acquisition) run(ctx context.Context, work func(context.Context, *Hold) error) error {
	h, err := a.begin(ctx, ctx, false)
	if err != nil {
		return err
	}
	return h.run(work)
}

// begin acquires a hold for the application, and reports both to the hooks.
func (a *acquisition) begin(ctx, scope context.Context, bare bool) (*Hold, error) {
	observed := a.c.observe(ctx, Operation{Kind: OperationAcquire, Resource: a.kind, Name: a.name})
	h, err := a.admit(ctx, scope, bare)
	observed.end(outcomeOf(err), err)
	if err == nil {
		h.observe(ctx)
	}
	return h, err
}

// admit acquires a hold that Close then waits for.
func (a *acquisition) admit(ctx, scope context.Context, bare bool) (*Hold, error) {
	c := a.c
	a.enclosing = enclosureOf(ctx)
	waiting := ctx
	if len(a.enclosing) > 0 {
		var unbind context.CancelFunc
		waiting, unbind = a.enclosing.bound(ctx)
		defer unbind()
	}
	// A shutdown serves only the acquisitions that a run may need.
	stop := c.stopping
	if slices.ContainsFunc(a.enclosing, func(o *ownership) bool { return o.s.t == c.t && !o.bare }) {
		stop = c.runsOver
	}
	waiting, cancel := alsoUntil(waiting, stop)
	defer cancel()
	h, err := a.acquire(waiting, scope)
	if err != nil {
		if ctx.Err() == nil && errors.Is(err, ErrClosed) {
			err = closedError()
		}
		return nil, a.enclosing.explain(err)
	}
	h.bare, h.activity = bare, &activity{kind: a.kind, name: a.name, owned: &h.ownership}
	if loss := a.enclosing.loss(); loss != nil {
		err = loss
	} else if !c.activities.begin(h.activity) {
		err = closedError()
	}
	if err != nil {
		_ = h.release(0)
		return nil, err
	}
	if a.maxHold > 0 {
		h.limitTo(a.maxHold)
	}
	return h, nil
}

// bound returns a child of ctx that ends this long after the timeout, if there is one.
func (a *acquisition) bound(ctx context.Context, extra time.Duration) (context.Context, context.CancelFunc) {
	if a.due.IsZero() {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, a.due.Add(extra))
}

// acquire waits until ctx ends. The hold's context is a child of scope.
func (a *acquisition) acquire(ctx, scope context.Context) (*Hold, error) {
	if a.invalid != nil {
		return nil, a.invalid
	}
	if a.onTerm != nil {
		return nil, newError(ErrInvalid, "OnTerm applies only to a background candidate, not to this call on %s %q", a.kind, a.name)
	}
	sending, stopSending := a.bound(ctx, allowance)
	defer stopSending()
	waiting, stopWaiting := a.bound(ctx, 0)
	defer stopWaiting()
	for outages, limit := 0, time.Now().Add(a.c.t.timeout); ; {
		var h *Hold
		s, err := a.session(sending, limit)
		if err == nil {
			h, err = a.attempt(s, sending, waiting, scope)
		}
		switch {
		case err == nil:
			return h, nil
		case err == errRejoin:
		case !a.queued || !errors.Is(err, ErrUnavailable):
			return nil, a.explain(err)
		case sleep(waiting, backoff(outages)):
			outages++
		default:
			return nil, a.explain(contextError(waiting))
		}
	}
}

// explain names the resource in the errors in which the server does not.
func (a *acquisition) explain(err error) error {
	err = a.c.t.outageError(err)
	if e := detailsOf(err); e.Kind == ErrUnavailable || e.Kind == ErrDenied || e.Kind == ErrBusy {
		return e.about(a.kind, a.name)
	}
	return err
}

// session waits for a live session. Only a request that has been queued waits beyond limit.
func (a *acquisition) session(ctx context.Context, limit time.Time) (*session, error) {
	if !a.queued {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, limit)
		defer cancel()
	}
	if err := contextError(ctx); err != nil {
		return nil, err
	}
	if loss := a.enclosing.loss(); loss != nil {
		return nil, loss
	}
	return a.c.session(ctx)
}

// attempt acquires with one hold ID.
func (a *acquisition) attempt(s *session, sending, waiting, scope context.Context) (*Hold, error) {
	h, parent := s.newHold(scope, a.enclosing, a.kind, a.name, a.names()...)
	if h == nil {
		return nil, errRejoin
	}
	h.c, h.value, h.releasesInBackground = a.c, a.value(), a.releasesInBackground
	body := object{"session": s.id, "id": h.id, "parent": parent, "no_wait": a.isTry()}
	maps.Copy(body, a.fields)
	req := request{path: "/v1/session/acquire", body: body, mayBlock: a.fields["priority"] != nil}
	err := errTimedOut
	if waiting.Err() != context.DeadlineExceeded {
		err = a.ask(sending, waiting, h, req)
	}
	if err == errTimedOut {
		err = a.withdraw(sending, waiting, h, req)
	}
	if err == nil {
		return h, nil
	}

	switch reasonOf(err) {
	case reasonStaleHoldID:
		// Later holds have overtaken this one, or another attempt of the call has got BUSY.
		h.forget()
		return a.attempt(s, sending, waiting, scope)
	case reasonBusy:
		h.forget()
	default:
		_ = h.release(0)
	}
	if !s.alive() && reasonOf(err) != reasonBusy {
		return nil, errRejoin
	}
	return nil, err
}

// withdraw lets the server decide a request whose timeout has passed, because the client may not
// have heard of the grant yet.
func (a *acquisition) withdraw(sending, waiting context.Context, h *Hold, req request) error {
	// The deadline of the caller's context has the allowance too.
	deadline, _ := waiting.Deadline()
	ctx, cancel := context.WithDeadline(context.WithoutCancel(sending), deadline.Add(allowance))
	defer cancel()
	if end, _ := sending.Deadline(); !end.Before(deadline.Add(allowance)) {
		ctx = sending
	}
	req.body["no_wait"] = true
	err := a.ask(ctx, ctx, h, req)
	if e := detailsOf(err); e.Reason == reasonBusy {
		e.cause = context.DeadlineExceeded
		return &e
	}
	return err
}

// ask sends an Acquire call with pending releases, and waits for the grant.
func (a *acquisition) ask(sending, waiting context.Context, h *Hold, req request) error {
	carrying := req
	releases, taken := a.c.releasesFor(h.names, req.body["no_wait"] == false)
	if releases != nil {
		carrying.body = maps.Clone(req.body)
		carrying.body["releases"] = releases
	}
	period := h.s.currentPeriod()
	var status holdStatus
	_, err := h.s.call(sending, carrying, &status)
	for _, released := range taken {
		released.endLinger(err == nil && status.ReleasesEnded)
	}
	if err != nil {
		return err
	}
	if status.ID != h.id || status.State == "WAITING" && req.body["no_wait"] == true {
		return newError(ErrUnavailable, "unexpected response to /v1/session/acquire of hold %d: hold %d is %s", h.id, status.ID, status.State)
	}
	h.warn(status.Warning)
	if a.onAccepted != nil {
		a.onAccepted()
	}
	return a.await(waiting, period, h, &req, status)
}

// await waits for the grant of a hold, whose Acquire call req has returned status. period is the
// session's period at the start of that call.
func (a *acquisition) await(ctx, period context.Context, h *Hold, req *request, status holdStatus) error {
	h.s.lock()
	h.applyLocked(status)
	h.s.unlock()
	if status.State == "WAITING" {
		h.s.waiters.Add(1)
		defer h.s.waiters.Add(-1)
		notify(h.s.streamDue)
	}
	for {
		h.s.lock()
		loss, held, exceedsLimit := h.errLocked(), h.held, h.exceedsLimit
		isStale := h.names != nil && period.Err() != nil
		var confirmed <-chan struct{}
		if h.names != nil && h.s.phaseLocked() != sessionLive {
			confirmed = h.s.confirmed
		} else if h.names != nil && held && !isStale {
			h.grantedBy = req
		}
		h.s.unlock()
		switch {
		case loss != nil:
			return loss
		case held && !isStale:
			return nil
		case held && confirmed == nil:
			// The client may have missed a forced release during the suspension.
			period = h.s.currentPeriod()
			if _, err := h.s.call(ctx, *req, &status); err != nil {
				return err
			}
			h.warn(status.Warning)
			h.s.lock()
			h.applyLocked(status)
			h.s.unlock()
			continue
		case held && !a.queued:
			// A new request waits for the verdict without a hold, and within its limits.
			return errRejoin
		case exceedsLimit:
			return newError(ErrConflict, "the limit of semaphore %q has been lowered below the requested permits", a.name)
		}
		a.queued = true
		select {
		case <-h.changed:
		case <-confirmed:
		case <-h.s.ctx.Done():
		case <-ctx.Done():
			if ctx.Err() == context.DeadlineExceeded && !held {
				return errTimedOut
			}
			return contextError(ctx)
		}
	}
}

// names returns the wait queues that the request joins, or nil for a registration.
func (a *acquisition) names() []string {
	if a.kind != "lock" && a.kind != "election" && a.kind != "semaphore" {
		return nil
	}
	also, _ := a.fields["also"].([]string)
	return append([]string{a.name}, also...)
}
