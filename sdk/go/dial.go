package baton

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"
)

// fallbackDelay is how long a connection attempt runs alone before the next address is tried too, as in [net.Dialer].
const fallbackDelay = 300 * time.Millisecond

// dialer opens the connections of a route.
type dialer struct {
	all      *endpoints
	resolver *resolver
	// latest is the address of the newest connection, which the next one tries first.
	latest atomic.Value
}

func (d *dialer) address() string { return d.latest.Load().(string) }

// dialTLS reads the TLS files for each connection, so that a rotation needs no restart.
func (d *dialer) dialTLS(ctx context.Context, network, hostPort string) (net.Conn, error) {
	config, err := connectionTLS(d.all.options, d.resolver.host)
	if err != nil {
		return nil, err
	}
	conn, err := d.dial(ctx, network, hostPort)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, d.all.options.DialTimeout)
	defer cancel()
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secured, nil
}

// dial returns the first connection that succeeds.
func (d *dialer) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.all.options.DialTimeout)
	defer cancel()
	d.all.resolveAll()
	addresses, err := d.resolver.resolve(ctx, d.address())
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
				d.latest.Store(addresses[r.index])
				return r.conn, nil
			}
			err = cmp.Or(err, r.err)
			failures++
		}
	}
	return nil, err
}
