package baton

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"time"
)

// fallbackDelay is how long a connection attempt runs alone before the next address is tried too, as in [net.Dialer].
const fallbackDelay = 300 * time.Millisecond

// dialer connects to one endpoint, and avoids those of its addresses that have failed.
type dialer struct {
	timeout time.Duration
	// compare orders addresses by the client's preference.
	compare func(a, b string) int

	mu sync.Mutex
	// failed has the time of the last failure of each current address, or 0.
	failed map[string]instant
	// latest is the address of the newest connection.
	latest string
}

// markFailed makes new connections try an address last. An attempt that has hung in the TLS handshake or in a login does
// not know its address, so "" stands for that of the newest connection.
func (d *dialer) markFailed(address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	address = cmp.Or(address, d.latest)
	if _, known := d.failed[address]; known {
		d.failed[address] = now()
	}
}

func (d *dialer) hasSeveralAddresses() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.failed) > 1
}

func (d *dialer) hasFailures() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, failed := range d.failed {
		if failed != 0 {
			return true
		}
	}
	return false
}

func (d *dialer) latestAddress() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.latest
}

// resolve returns the addresses that have never failed, and then the others, starting with the oldest failure.
func (d *dialer) resolve(ctx context.Context, hostPort string) ([]string, error) {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	addresses, failed := make([]string, len(ips)), map[string]instant{}
	// The resolver lists first the address family that this host can reach.
	familyRank := map[string]int{}
	for i, ip := range ips {
		addresses[i] = net.JoinHostPort(ip.String(), port)
		failed[addresses[i]] = d.failed[addresses[i]]
		if (ip.IP.To4() == nil) != (ips[0].IP.To4() == nil) {
			familyRank[addresses[i]] = 1
		}
	}
	d.failed = failed
	slices.SortStableFunc(addresses, func(a, b string) int {
		return cmp.Or(cmp.Compare(failed[a], failed[b]), familyRank[a]-familyRank[b], d.compare(a, b))
	})
	return addresses, nil
}

// dial returns the first connection that succeeds.
func (d *dialer) dial(ctx context.Context, network, hostPort string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	addresses, err := d.resolve(ctx, hostPort)
	if err != nil {
		return nil, err
	}
	type result struct {
		index int
		conn  net.Conn
		err   error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	connect := func(index int) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addresses[index])
		select {
		case results <- result{index, conn, err}:
		case <-returned:
			if err == nil {
				conn.Close()
			}
		}
	}
	for started, failures := 0, 0; failures < len(addresses); {
		var fallback <-chan time.Time
		if started < len(addresses) {
			go connect(started)
			started++
			fallback = time.After(fallbackDelay)
		}
		select {
		case <-fallback:
		case r := <-results:
			if r.err == nil {
				d.connected(addresses[r.index], addresses[:r.index])
				return r.conn, nil
			}
			err = cmp.Or(err, r.err)
			failures++
		}
	}
	return nil, err
}

// connected records a connection, and the addresses that were tried before it in vain.
func (d *dialer) connected(address string, skipped []string) {
	for _, each := range skipped {
		d.markFailed(each)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.latest = address
}
