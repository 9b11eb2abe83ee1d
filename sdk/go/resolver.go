package baton

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"slices"
	"sync"
)

// resolver remembers the addresses of an endpoint's name, so that a DNS outage delays no connection.
type resolver struct {
	ctx        context.Context // ends the lookups
	host, port string
	// compare orders addresses by the client's preference.
	compare func(a, b string) int

	mu sync.Mutex
	// addresses is in order of preference. failure is that of the latest lookup.
	addresses []string
	failure   error
	// lookup is closed when the lookup in progress ends, and is nil without one.
	lookup chan struct{}
}

func newResolver(ctx context.Context, base string, compare func(a, b string) int) *resolver {
	parsed, _ := url.Parse(base)
	return &resolver{ctx: ctx, host: parsed.Hostname(), port: parsed.Port(), compare: compare}
}

// resolve returns the addresses, rotated to begin with first. It starts a lookup, but waits for it
// only if no address is known.
func (r *resolver) resolve(ctx context.Context, first string) ([]string, error) {
	if done := r.refresh(); r.after("", 0) == "" && !await(ctx, done) {
		return nil, &net.DNSError{Err: "the lookup has timed out", Name: r.host, IsTimeout: true}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.addresses) == 0 {
		return nil, r.failure
	}
	start := max(slices.Index(r.addresses, first), 0)
	return slices.Concat(r.addresses[start:], r.addresses[:start]), nil
}

// after returns the address that is a number of steps after another, or "" if none is known. An
// unknown address stands for the preferred one.
func (r *resolver) after(address string, steps int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.addresses) == 0 {
		return ""
	}
	return r.addresses[(max(slices.Index(r.addresses, address), 0)+steps)%len(r.addresses)]
}

// refresh starts a lookup unless one is in progress. The channel is closed when that ends.
func (r *resolver) refresh() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lookup == nil {
		r.lookup = make(chan struct{})
		go func() { r.store(net.DefaultResolver.LookupIPAddr(r.ctx, r.host)) }()
	}
	return r.lookup
}

func (r *resolver) store(ips []net.IPAddr, failure error) {
	// The resolver lists first the address family that this host can reach.
	addresses, familyRank := make([]string, len(ips)), map[string]int{}
	for i, ip := range ips {
		addresses[i] = net.JoinHostPort(ip.String(), r.port)
		if (ip.IP.To4() == nil) != (ips[0].IP.To4() == nil) {
			familyRank[addresses[i]] = 1
		}
	}
	slices.SortStableFunc(addresses, func(a, b string) int { return cmp.Or(familyRank[a]-familyRank[b], r.compare(a, b)) })
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure = failure; failure == nil {
		r.addresses = addresses
	}
	close(r.lookup)
	r.lookup = nil
}
