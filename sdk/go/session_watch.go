package baton

import (
	"context"
	"math/rand/v2"
	"time"
)

// blockedStreamDelay is the least time before another attempt at a stream that does not open.
const blockedStreamDelay = 30 * time.Second

// sessionUpdate has the changes that a renewal or the session's stream reports.
type sessionUpdate struct {
	Holds  []holdStatus
	Claims *claimList
}

func (s *session) apply(update sessionUpdate) {
	warnings := map[*Hold]string{}
	s.lock()
	for _, status := range update.Holds {
		if h := s.holds[status.ID]; h != nil {
			h.applyLocked(status)
			if status.Warning != "" {
				warnings[h] = status.Warning
			}
		}
	}
	if update.Claims != nil {
		s.reconcileClaimsLocked(*update.Claims)
	}
	s.unlock()
	for h, warning := range warnings {
		h.warn(warning)
	}
}

// watch keeps the session's stream open. The stream only reports changes sooner than the renewals.
func (s *session) watch() {
	req := request{path: "/v1/session/watch", body: object{"session": s.id}, lane: laneLong, stream: true, isSessionStream: true}
	// lastOpen is the number of renewals when the stream was last open. Opening the session counts as one.
	for failures, lastOpen, warned := 0, int64(-1), false; s.alive(); failures++ {
		var first sessionUpdate
		before := s.renewals.Load()
		d, err := s.t.retry(s.ctx, req, &first)
		if err == nil {
			err = consume(d.stream, first, silenceLimit(min(s.ttl/3, keepaliveInterval)), func(update sessionUpdate, _ error) bool {
				s.apply(update)
				return true
			})
			s.t.streamBroke(d.route, err)
			failures, lastOpen = 0, s.renewals.Load()
		}
		s.endIfExpired(err)
		// An attempt that began in an outage says nothing about proxies.
		if d.stream == nil && (isFinal(err) || before > lastOpen && s.renewals.Load() >= lastOpen+2) && s.alive() {
			if !warned {
				warned = true
				s.t.log.Warn("baton: cannot watch the session, so grants and losses arrive late, with the renewals; "+
					"check for a proxy that buffers responses", "session", s.hexID, "error", err)
			}
			sleep(s.ctx, blockedStreamDelay+rand.N(blockedStreamDelay))
		}
		s.awaitTurnToReopen()
		sleep(s.ctx, backoff(failures)+rand.N(reopenJitter))
	}
}

// awaitTurnToReopen makes the clients of a failed member reconnect one by one, after their
// renewals. It returns as soon as a hold is waiting.
func (s *session) awaitTurnToReopen() {
	for broken := s.renewals.Load(); s.waiters.Load() == 0 && s.renewals.Load() == broken && await(s.ctx, s.streamDue); {
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.reopenDelay())
	defer cancel()
	for s.waiters.Load() == 0 && await(ctx, s.streamDue) {
	}
}

// reopenDelay follows the renewal. A slow renewal shows that the member is still busy with
// handshakes.
func (s *session) reopenDelay() time.Duration {
	return min(20*time.Duration(s.renewalTime.Load()), s.ttl)
}
