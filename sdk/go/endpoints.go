package baton

import (
	"cmp"
	"context"
	"crypto/tls"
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
	// A slow handshake after a failover means that many clients are reconnecting. Deferred streams then wait
	// this many times as long.
	congestionFactor   = 20
	congestionDelayMax = 5 * time.Second
)

var errFailedOver = errors.New("the client has failed over to another endpoint")

type endpoint struct {
	url     string
	dialer  dialer
	pools   [laneCount]*http.Transport
	failure error // the last one, or nil after a success; guarded by endpoints.mu
	// checkingFloor makes concurrent calls share a check. Each endpoint has its own, so that a hung
	// one does not delay the calls that have failed over.
	checkingFloor semaphore
}

func (e *endpoint) closeIdle() {
	for _, pool := range e.pools {
		pool.CloseIdleConnections()
	}
}

// route is one period of using an endpoint. Its context ends when the client fails over.
type route struct {
	*endpoint
	index  int
	ctx    context.Context
	cancel context.CancelCauseFunc
	// active also ends at a failback, which moves only the session's stream. Other streams stay, so that views remain current.
	active context.Context
	retire context.CancelCauseFunc
	// unproven ends once the endpoint has served a call in this period, or with the period.
	unproven context.Context
	prove    context.CancelFunc
	// settled is when deferred streams may open. It is set before unproven ends.
	settled         instant
	followsFailover bool
}

// endpoints stays on one endpoint until it fails, and then moves to the next.
type endpoints struct {
	tls         *tls.Config
	dialTimeout time.Duration
	compare     func(a, b string) int

	mu sync.Mutex
	// all is in order of preference. Its length is constant.
	all   []*endpoint
	route *route
}

func newEndpoints(o Options) (*endpoints, error) {
	e := &endpoints{tls: o.TLS.Clone(), dialTimeout: o.DialTimeout, compare: newPreference(o.EndpointOrder)}
	for _, text := range o.Endpoints {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		base, err := parseEndpoint(text, o.TLS != nil)
		if err != nil {
			return nil, err
		}
		e.all = append(e.all, e.newEndpoint(base))
	}
	if len(e.all) == 0 {
		return nil, newError(ErrInvalid, "Endpoints %q must contain at least one host:port", o.Endpoints)
	}
	slices.SortStableFunc(e.all, func(a, b *endpoint) int { return e.compare(a.url, b.url) })
	e.moveTo(0)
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

func (e *endpoints) newEndpoint(base string) *endpoint {
	member := &endpoint{url: base, dialer: dialer{timeout: e.dialTimeout, compare: e.compare}}
	member.checkingFloor = make(semaphore, 1)
	for lane, idle := range [laneCount]int{laneShort: shortCallsMax, laneRenewal: 1, laneLong: 2} {
		// A custom dialer also disables HTTP/2, under which all calls would share one connection.
		member.pools[lane] = &http.Transport{
			DialContext:         member.dialer.dial,
			TLSClientConfig:     e.tls.Clone(),
			TLSHandshakeTimeout: e.dialTimeout,
			MaxIdleConnsPerHost: idle,
			IdleConnTimeout:     time.Minute,
			DisableCompression:  true,
		}
	}
	return member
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

func (e *endpoints) moveTo(index int) {
	ctx, cancel := context.WithCancelCause(context.Background())
	e.setRoute(&route{endpoint: e.all[index], index: index, ctx: ctx, cancel: cancel, followsFailover: e.route != nil})
}

func (e *endpoints) setRoute(r *route) {
	r.active, r.retire = context.WithCancelCause(r.ctx)
	r.unproven, r.prove = context.WithCancel(r.active)
	e.route = r
}

// freshPreferred returns a copy of the preferred endpoint, without connections or failures.
func (e *endpoints) freshPreferred() *endpoint { return e.newEndpoint(e.snapshot()[0].url) }

// moveBack moves to a result of freshPreferred, unless a call has already left from. It reports whether it moved.
func (e *endpoints) moveBack(from *route, to *endpoint) bool {
	e.mu.Lock()
	moves, replaced := e.route == from, e.all[0]
	if moves {
		e.all[0] = to
		// The streams that stay behind still end at the next failover.
		e.setRoute(&route{endpoint: to, ctx: from.ctx, cancel: from.cancel})
		e.route.prove()
	}
	e.mu.Unlock()
	if moves {
		from.retire(errFailedOver)
		// net/http also closes the busy connections once they are idle.
		from.closeIdle()
		replaced.closeIdle()
	}
	return moves
}

func (e *endpoints) snapshot() []*endpoint {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.all)
}

func (e *endpoints) current() *route {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.route
}

// canFailOver reports whether there is more than one endpoint or address.
func (e *endpoints) canFailOver() bool {
	return len(e.all) > 1 || e.current().dialer.hasSeveralAddresses()
}

// awaitServing waits until the current endpoint has served a call and has settled. It reports false if ctx ends, or if the
// timeout passes before such a call.
func (e *endpoints) awaitServing(ctx context.Context, timeout time.Duration) bool {
	limit := time.After(timeout)
	for {
		r := e.current()
		select {
		case <-ctx.Done():
			return false
		case <-limit:
			return false
		case <-r.unproven.Done():
		}
		if r.ctx.Err() == nil && sleep(ctx, r.settled.remaining()) && r.ctx.Err() == nil {
			return true
		}
	}
}

// fail marks the address of the failed connection and moves to the next endpoint, unless another call has already left r.
// It reports whether it moved.
func (e *endpoints) fail(r *route, address string, failure error) bool {
	e.mu.Lock()
	moves := e.route == r
	if moves {
		r.failure = failure
		r.dialer.markFailed(address)
		e.moveTo((r.index + 1) % len(e.all))
	}
	e.mu.Unlock()
	if moves {
		r.cancel(errFailedOver)
		r.closeIdle()
	}
	return moves
}

// record stores the outcome of an attempt that gives no reason to fail over.
func (e *endpoints) record(r *route, failure error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r.failure = failure
}

// succeed records a served call, which waited for its connection for the given time.
func (e *endpoints) succeed(r *route, connecting time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r.failure = nil
	if r.followsFailover && r.unproven.Err() == nil {
		r.settled = now().add(min(congestionFactor*connecting, congestionDelayMax))
	}
	r.prove()
}

// describe names each endpoint with its last failure.
func (e *endpoints) describe() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	parts := make([]string, len(e.all))
	for i, member := range e.all {
		parts[i] = member.url + ": no response yet"
		if member.failure != nil {
			parts[i] = fmt.Sprintf("%s: %v", member.url, member.failure)
		}
	}
	return strings.Join(parts, "; ")
}
