package baton

import (
	"math/rand/v2"
	"time"
)

// failbackDelay is the least time without a failover before a failback. Jitter adds up to twice as much.
const failbackDelay = 15 * time.Second

// scheduleFailback plans to leave r, unless the client fails over first.
func (t *transport) scheduleFailback(r *route) {
	go func() {
		ctx, cancel := alsoUntil(t.ctx, r.ctx)
		defer cancel()
		for sleep(ctx, failbackDelay+rand.N(2*failbackDelay)) && !t.failBack() {
		}
	}()
}

// failBack reconnects to the preferred endpoint if it serves. Otherwise a rolling restart would leave its last member idle. It
// reports whether the client has reached the endpoint's preferred address.
func (t *transport) failBack() bool {
	from, to := t.endpoints.current(), t.endpoints.freshPreferred()
	// The probe of a name falls back to its other addresses, which may include the current one.
	if !t.probe(to) || to.dialer.hasFailures() && to.dialer.latestAddress() == from.dialer.latestAddress() || !t.endpoints.moveBack(from, to) {
		to.closeIdle()
		return false
	}
	if t.ctx.Err() != nil {
		// close may have missed the new endpoint.
		to.closeIdle()
	}
	return !to.dialer.hasFailures()
}

// probe reports whether an endpoint serves a linearizable read. Its connection remains for the renewals.
func (t *transport) probe(e *endpoint) bool {
	var token string
	if current := t.auth.token.Load(); current != nil {
		token = *current
	}
	req := request{path: "/v3/kv/range", lane: laneRenewal, needsLeader: true}
	payload, _ := encode(object{"key": []byte("health"), "count_only": true})
	x := newExchange(t.ctx, &route{endpoint: e}, req, firstAttemptTimeout)
	defer x.close()
	err := x.send(req, payload, token)
	if err == nil {
		err = x.read(nil)
	}
	// A refusal such as a missing permission comes from a working member.
	return err == nil || !isRetriable(err)
}
