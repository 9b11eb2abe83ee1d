package baton

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Client is a connection to a Baton cluster. A process needs only one.
type Client struct {
	t                             *transport
	ttl, stopMargin, closeTimeout time.Duration
	sessionGrace                  time.Duration
	linger                        time.Duration
	label                         string
	hooks                         []Hook
	pushMiddleware                []PushMiddleware
	states                        stateTracker

	// stopping ends when Close begins, and runsOver when it no longer waits for runs.
	stopping, runsOver context.Context
	stop, endRuns      context.CancelCauseFunc
	activities         activities
	// failures maps the [retries] of failing background work to their errors.
	failures  sync.Map
	pushOrder callOrder
	// background has the sessions' goroutines.
	background taskGroup
	closeOnce  sync.Once

	mu      sync.Mutex
	closed  bool
	current *session
	opening *opening
	// sessions has the current session, and the earlier ones that may have pending releases.
	sessions []*session
}

// opening is an OpenSession call, which all callers share.
type opening struct {
	done chan struct{}
	err  error
}

// New returns a client. It reads the environment and the TLS files, but does not connect before the first call.
// It fails with [ErrInvalid] if an option is invalid.
func New(options Options) (*Client, error) {
	options, err := options.resolve()
	if err != nil {
		return nil, err
	}
	t, err := newTransport(options)
	if err != nil {
		return nil, err
	}
	c := &Client{t: t, ttl: options.TTL, stopMargin: options.StopMargin, closeTimeout: options.CloseTimeout, label: options.Label}
	c.sessionGrace, c.linger = options.SessionGrace, defaultLinger
	c.hooks, c.pushMiddleware = slices.Clone(options.Hooks), slices.Clone(options.PushMiddleware)
	c.states = stateTracker{log: t.log, state: StateIdle, listeners: map[*listener[State]]bool{}}
	for _, hook := range c.hooks {
		if hook.OnState != nil {
			c.OnState(hook.OnState)
		}
	}
	c.activities.all = map[*activity]bool{}
	c.runsOver, c.endRuns = context.WithCancelCause(context.Background())
	c.stopping, c.stop = context.WithCancelCause(context.Background())
	return c, nil
}

// Close shuts the client down, and never hands over a hold that is in use.
//
//  1. It stops workers, candidates and registrations, and fails waiters with [ErrClosed].
//  2. It keeps the session alive while it waits for running callbacks, handlers and candidates'
//     listeners. They can still use the client, and acquire with a context that carries their hold.
//  3. It cancels the context of each unreleased hold from a call such as [Client.Lock], and waits
//     up to one [Options.StopMargin] for their release.
//  4. It closes the session and all connections. If a hold is still in use, it instead signals the
//     loss to the remaining work, logs a warning, and leaves the session to expire.
//
// The waits end after [Options.CloseTimeout], or after a worker's [Grace] plus 1 s if that is
// longer. Inside a callback, handler or listener, use "go client.Close()": a direct call waits for
// its own caller until that timeout.
//
// Close returns an error if the cluster could not be told, in which case the holds expire after the
// TTL. Further calls wait for the first, and return nil.
func (c *Client) Close() (err error) {
	c.stop(closedError())
	c.closeOnce.Do(func() { err = c.shutDown() })
	return err
}

// Closing returns a channel that is closed when [Client.Close] begins. A callback that keeps its
// lock indefinitely should then return, because Close waits for that.
func (c *Client) Closing() <-chan struct{} { return c.stopping.Done() }

func (c *Client) shutDown() error {
	left := c.activities.awaitRuns(c.closeTimeout)
	c.endRuns(closedError())
	c.activities.awaitBareHolds(left)
	inUse := c.activities.inUse()
	defer c.background.close()
	defer c.t.close()
	c.mu.Lock()
	c.closed = true
	c.states.moveTo(StateClosed)
	s := c.current
	c.mu.Unlock()
	switch {
	case s == nil:
		return nil
	case len(inUse) == 0:
		s.end(closedLoss())
		return s.close()
	}
	var names []string
	owned := map[*ownership]bool{}
	for _, a := range inUse {
		names, owned[a.owned] = append(names, a.String()), true
	}
	slices.Sort(names)
	c.t.log.Warn("baton: Close leaves the session to expire, because it is still in use", "holds", slices.Compact(names))
	return s.abandon(owned)
}

// String describes the client without its credentials.
func (c *Client) String() string { return "baton.Client(" + c.label + ")" }

func closedLoss() *Error {
	loss := lostError(LossSessionExpired, "the client was closed")
	loss.cause = ErrClosed
	return loss
}

// beginLoop registers a worker, candidate or registration. The returned context also ends with Close, and with the loss of
// an enclosing hold. The caller must call end.
func (c *Client) beginLoop(ctx context.Context, loop *activity) (_ context.Context, end func(), _ error) {
	if c.stopping.Err() != nil || !c.activities.begin(loop) {
		return nil, nil, closedError()
	}
	ctx, unbind := enclosureOf(ctx).bound(ctx)
	ctx, cancel := alsoUntil(ctx, c.stopping)
	return ctx, func() {
		cancel()
		unbind()
		c.activities.end(loop)
	}, nil
}

// session returns the current session once it is not suspended, or opens one. The session may end
// at any time after the call.
func (c *Client) session(ctx context.Context) (*session, error) {
	for {
		switch s, pending := c.sessionOrOpening(); {
		case s != nil:
			if s.awaitVerdict(ctx).Err() == nil {
				return s, nil
			}
		case pending == nil:
			return nil, closedError()
		case await(ctx, pending.done) && pending.err != nil:
			return nil, pending.err
		}
		if err := contextError(ctx); err != nil {
			return nil, c.t.outageError(err)
		}
	}
}

// sessionOrOpening returns neither if the client is closed.
func (c *Client) sessionOrOpening() (*session, *opening) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return nil, nil
	case c.current != nil && c.current.alive():
		return c.current, nil
	case c.opening == nil:
		pending := &opening{done: make(chan struct{})}
		c.opening = pending
		c.background.start(func() { c.open(pending) })
	}
	return nil, c.opening
}

func (c *Client) open(pending *opening) {
	defer close(pending.done)
	s, err := c.openSession()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opening, pending.err = nil, err
	switch {
	case err != nil:
	case c.closed:
		s.end(closedLoss())
	case !s.adopt(&c.states):
		pending.err = newError(ErrUnavailable, "opening a session took longer than its TTL of %v; raise the TTL", s.ttl)
	default:
		c.current = s
		// Readers keep using the old slice without the mutex.
		c.sessions = slices.DeleteFunc(append(slices.Clone(c.sessions), s), func(s *session) bool { return s.lease.Err() != nil })
	}
}

// Capabilities describes what a member and its cluster support.
type Capabilities struct {
	// Version is the member's Baton version.
	Version string
	// Features names the features that are usable now.
	Features []string
	// Paths lists the HTTP paths that the member serves.
	Paths []string
	// MinTTL is the shortest TTL of a session.
	MinTTL time.Duration
	// MaxRequestBytes is the maximum size of a request.
	MaxRequestBytes int64
}

// Supports reports whether a feature is usable now.
func (c Capabilities) Supports(feature string) bool { return slices.Contains(c.Features, feature) }

// Capabilities asks the current endpoint what it supports. It also works on a cluster that is too
// old for this client.
func (c *Client) Capabilities(ctx context.Context) (Capabilities, error) {
	var r struct {
		Version         string
		Features, Paths []string
		MinTTL          int64 `json:"min_ttl_ms"`
		MaxRequestBytes int64 `json:"max_request_bytes,string"`
	}
	if err := c.t.read(ctx, capabilitiesPath, object{}, &r); err != nil {
		return Capabilities{}, err
	}
	return Capabilities{r.Version, r.Features, r.Paths, fromMillis(r.MinTTL), r.MaxRequestBytes}, nil
}
