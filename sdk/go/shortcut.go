package baton

import (
	"slices"
	"strings"
	"time"
)

const (
	// hintLifetime bounds how long a busy client overlooks a failure of its own member, which
	// reports the grants to its waiters.
	hintLifetime = 2 * time.Second
	// shortcutsPerHedge divides the hedge delay into the timeout of an attempt at the leader, which
	// thus ends long before a hung leader is replaced.
	shortcutsPerHedge = 5
	// shunPeriod keeps a client that cannot reach the leader from losing that timeout at each hint.
	shunPeriod = time.Minute
)

// shortcutPaths has the calls that a follower would only forward to the leader.
var shortcutPaths = append([]string{"/v1/queue/push-all", "/v1/session/release"}, batchedPaths...)

// leaderHint is a follower's advice to a busy client.
type leaderHint struct {
	leader *endpoint
	// expiry is an uptime.
	expiry time.Duration
}

// noteLeader records a Baton-Leader header, if one of its URLs is a configured endpoint.
func (r *route) noteLeader(header string) {
	if header == "" {
		return
	}
	for text := range strings.SplitSeq(header, ",") {
		base, _ := parseEndpoint(text, false)
		for _, member := range r.dialer.all.all {
			if member != r.endpoint && strings.EqualFold(member.url, base) {
				r.hint.Store(&leaderHint{member, uptime() + hintLifetime})
				return
			}
		}
	}
}

// shortcutFor returns the route to the leader for a call, or nil if the call stays at r.
func (r *route) shortcutFor(req request) *route {
	hint := r.hint.Load()
	if hint == nil || req.mayBlock || !slices.Contains(shortcutPaths, strings.TrimSuffix(req.path, "/batch")) {
		return nil
	}
	if at := uptime(); at >= hint.expiry || at < time.Duration(hint.leader.shunned.Load()) {
		return nil
	}
	return hint.leader.shortcut
}

// failedAtShortcut reports whether the client's own member may serve a call that the leader has not.
func (d delivery) failedAtShortcut() bool {
	return d.route != nil && d.route == d.route.shortcut && (isRetriable(d.err) || reasonOf(d.err) == reasonUnauthenticated)
}

// shun stops using a shortcut. The client does not move.
func (t *transport) shun(shortcut *route, failure error) {
	shortcut.shunned.Store(int64(uptime() + shunPeriod))
	t.log.Debug("baton: the leader has failed; using the current endpoint", "leader", shortcut.url, "error", failure)
}
