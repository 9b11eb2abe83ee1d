package baton

import (
	"context"
	"math/rand/v2"
	"time"
)

// failbackDelay is the least time without a failover before a failback. Jitter adds up to twice as much.
const failbackDelay = 15 * time.Second

// scheduleFailback tries to leave r until the client has.
func (t *transport) scheduleFailback(r *route) {
	go func() {
		for sleep(r.active, failbackDelay+rand.N(2*failbackDelay)) {
			t.failBack()
		}
	}()
}

// failBack reconnects to the preferred endpoint if it serves. Otherwise a rolling restart would leave its last member idle. It
// reports whether the client has moved.
func (t *transport) failBack() bool {
	from, to := t.endpoints.current(), t.endpoints.newRoute(t.endpoints.all[0], "")
	defer t.endpoints.abandon(from)
	defer t.endpoints.abandon(to)
	if !t.probe(to) {
		return false
	}
	// The probe of a name falls back to its other addresses, which may include the current one.
	isPreferred := to.dialer.address() == to.resolver.after("", 0)
	moved := (isPreferred || to.dialer.address() != from.dialer.address()) && t.endpoints.move(from, to)
	if moved && !isPreferred {
		t.scheduleFailback(to)
	}
	return moved
}

// probe reports whether an endpoint serves a linearizable read. Its connection remains for the renewals.
func (t *transport) probe(r *route) bool {
	var token string
	if current := t.auth.token.Load(); current != nil {
		token = *current
	}
	req := request{path: "/v3/kv/range", lane: laneRenewal, needsLeader: true}
	req.payload, _ = encode(object{"key": []byte("health"), "count_only": true})
	ctx, cancel := context.WithTimeout(t.ctx, hedgeDelayMin+hedgeJitter)
	defer cancel()
	// A refusal such as a missing permission comes from a working member.
	return isFinal(r.fetch(ctx, req, token, nil))
}
