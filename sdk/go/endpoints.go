package baton

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// lane selects a connection pool, so that one kind of call never waits for another.
type lane int

const (
	laneShort   lane = iota // calls that respond promptly; at most shortCallsMax at a time
	laneRenewal             // renewals of the session
	laneLong                // streams and long polls
	laneCount
)

const (
	shortCallsMax = 8
	// defaultPort applies with any scheme, as in batonctl.
	defaultPort = "2379"
)

var errFailedOver = errors.New("the client has failed over to another endpoint")

type endpoint struct {
	url      string
	index    int
	resolver *resolver
	// shortcut has the connections to the endpoint as the leader, and shunned is the uptime until
	// which they are not used.
	shortcut *route
	shunned  atomic.Int64
	// The mutex of endpoints guards these fields.
	failure error  // the last one, or nil after a success
	start   string // the address that the next route tries first
}

// route is a set of connections to an endpoint. The client has one at a time, and each hedge and
// shortcut has its own.
type route struct {
	*endpoint
	dialer dialer
	pools  [laneCount]*http.Transport
	// preparing makes concurrent calls share a floor check or a login, without holding up their hedges.
	preparing semaphore
	// heard is the uptime at the latest response of Baton.
	heard atomic.Int64
	// hint is the latest leader hint in a response.
	hint atomic.Pointer[leaderHint]

	// ctx ends when the client fails over from the route.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// active ends when the route gets no further calls. A failback moves only the session's stream: other streams stay, so that views remain current.
	active context.Context
	retire context.CancelCauseFunc
}

// closeIfLeft closes the connections of a route that gets no further calls. net/http also closes
// the busy ones once they are idle.
func (r *route) closeIfLeft() {
	if r.active.Err() != nil {
		for _, pool := range r.pools {
			pool.CloseIdleConnections()
		}
	}
}

// endpoints stays on one endpoint until it fails, and then moves to the next.
type endpoints struct {
	// all is in order of preference.
	all     []*endpoint
	options Options
	// resolveAll looks up every name at the first dial, so that no failover waits for DNS.
	resolveAll func()
	// ctx ends when the transport is closed.
	ctx context.Context

	mu    sync.Mutex
	route *route
}

func newEndpoints(ctx context.Context, o Options) (*endpoints, error) {
	o.TLS = o.TLS.Clone()
	e, compare := &endpoints{ctx: ctx, options: o}, newPreference(o.EndpointOrder)
	for _, text := range o.Endpoints {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		base, err := parseEndpoint(text, o.TLS != nil)
		if err != nil {
			return nil, err
		}
		e.all = append(e.all, &endpoint{url: base})
	}
	if len(e.all) == 0 {
		return nil, newError(ErrInvalid, "Endpoints %q must contain at least one host:port", o.Endpoints)
	}
	slices.SortStableFunc(e.all, func(a, b *endpoint) int { return compare(a.url, b.url) })
	for i, member := range e.all {
		member.index, member.resolver = i, newResolver(ctx, member.url, compare)
		member.shortcut = e.newRoute(member, "")
	}
	e.resolveAll = sync.OnceFunc(func() {
		for _, member := range e.all {
			member.resolver.refresh()
		}
	})
	e.route = e.newRoute(e.all[0], "")
	return e, nil
}

// newPreference returns a comparison of endpoints or addresses, which stays the same for the life of a client.
func newPreference(order EndpointOrder) func(a, b string) int {
	if order == OrderListed {
		return func(string, string) int { return 0 }
	}
	seed := maphash.MakeSeed()
	return func(a, b string) int { return cmp.Compare(maphash.String(seed, a), maphash.String(seed, b)) }
}

// newRoute returns a route whose connections try address first, or else the preferred one.
func (e *endpoints) newRoute(to *endpoint, address string) *route {
	r := &route{endpoint: to, dialer: dialer{all: e, resolver: to.resolver}, preparing: make(semaphore, 1)}
	r.dialer.latest.Store(address)
	r.ctx, r.cancel = context.WithCancelCause(context.Background())
	r.active, r.retire = context.WithCancelCause(e.ctx)
	for lane, idle := range [laneCount]int{laneShort: shortCallsMax, laneRenewal: 1, laneLong: 2} {
		// A custom dialer also disables HTTP/2, under which all calls would share one connection.
		r.pools[lane] = &http.Transport{
			DialContext:         r.dialer.dial,
			DialTLSContext:      r.dialer.dialTLS,
			MaxIdleConnsPerHost: idle,
			IdleConnTimeout:     time.Minute,
			DisableCompression:  true,
		}
	}
	return r
}

// parseEndpoint returns the endpoint as scheme://host:port.
func parseEndpoint(text string, secure bool) (string, error) {
	if strings.Contains(text, "@") {
		// The text is not quoted, because it may contain a password.
		return "", newError(ErrInvalid, "an endpoint must not contain credentials: set User and Password instead")
	}
	invalid := func(rule string) (string, error) {
		// A wrong line ending in an env file can append the password's variable.
		if start, _, found := strings.Cut(text, "="); found {
			text = start + "=***"
		}
		return "", newError(ErrInvalid, "endpoint %q: %s", text, rule)
	}
	scheme, address, hasScheme := strings.Cut(text, "://")
	switch {
	case !hasScheme && secure:
		scheme, address = "https", text
	case !hasScheme:
		scheme, address = "http", text
	case scheme != "http" && scheme != "https":
		return invalid("the scheme must be http or https")
	}
	address = strings.TrimSuffix(address, "/")
	if strings.ContainsAny(address, "/?#") {
		return invalid("a path or query is not allowed")
	}
	if !strings.Contains(address, ":") || strings.HasSuffix(address, "]") {
		address += ":" + defaultPort
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return invalid("the address must be host:port, with an IPv6 address in brackets")
	}
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return invalid("the port must be a number from 1 to 65535")
	}
	base := scheme + "://" + address
	if _, err := url.Parse(base); err != nil {
		return invalid("the host is not a valid name or IP address")
	}
	return base, nil
}

func (e *endpoints) current() *route {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.route
}

// after returns a new route that is a number of steps away from another. Each step leads to the
// next endpoint, and each full round also to the endpoints' next addresses.
func (e *endpoints) after(from *route, steps int) *route {
	to := e.all[(from.index+steps)%len(e.all)]
	e.mu.Lock()
	address := to.start
	e.mu.Unlock()
	if to == from.endpoint {
		address = from.dialer.address()
	}
	return e.newRoute(to, to.resolver.after(address, steps/len(e.all)))
}

// move replaces the client's route, unless that is no longer from. It reports whether it moved.
func (e *endpoints) move(from, to *route) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	moves := e.route == from
	if moves {
		e.route = to
	}
	return moves
}

// fail moves to the route of a hedge, or to the next endpoint if to is nil. It returns the new
// route, or nil if another call has already left from.
func (e *endpoints) fail(from, to *route, failure error) *route {
	if to == nil {
		to = e.after(from, 1)
	}
	if !e.move(from, to) {
		e.abandon(to)
		return nil
	}
	e.mu.Lock()
	from.failure, from.start = failure, from.resolver.after(from.dialer.address(), 1)
	e.mu.Unlock()
	from.cancel(errFailedOver)
	e.abandon(from)
	return to
}

// abandon closes the connections of a route, unless it is the client's.
func (e *endpoints) abandon(r *route) {
	if r != e.current() {
		r.retire(errFailedOver)
		r.closeIfLeft()
	}
}

// record stores the outcome of an attempt.
func (e *endpoints) record(r *route, failure error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r.failure = failure
}

// describe names each endpoint with its last failure.
func (e *endpoints) describe() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	parts := make([]string, len(e.all))
	for i, member := range e.all {
		parts[i] = member.url + ": no response"
		if member.failure != nil {
			parts[i] = fmt.Sprintf("%s: %v", member.url, member.failure)
		}
	}
	return strings.Join(parts, "; ")
}
