package baton

import (
	"context"
	"math/rand/v2"
	"time"
)

// blockedStreamDelay is the least time before another attempt at a stream that a proxy withholds.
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
			if status.State == "WAITING" && status.Warning != h.warning {
				if h.warning = status.Warning; h.warning != "" {
					warnings[h] = h.warning
				}
			}
		}
	}
	if update.Claims != nil {
		s.reconcileClaimsLocked(*update.Claims)
	}
	s.unlock()
	for h, warning := range warnings {
		s.t.log.Warn("baton: "+warning, h.kind, h.name)
	}
}

// watch keeps the session's stream open. The stream only reports changes sooner than the renewals.
func (s *session) watch() {
	for failures, warned := 0, false; s.alive(); failures++ {
		renewals := s.renewals.Load()
		opened, err := s.follow()
		s.endIfExpired(err)
		if opened {
			failures = 0
		} else if err == errNoResponse && s.renewals.Load() > renewals {
			if !warned {
				warned = true
				s.t.log.Warn("baton: the session's stream does not open, so grants and losses arrive late, with the renewals; "+
					"check for a proxy that buffers responses", "session", s.hexID)
			}
			sleep(s.ctx, blockedStreamDelay+rand.N(blockedStreamDelay))
		}
		// The clients of a failed member reconnect one by one, with their renewals, unless they are waiting.
		select {
		case <-s.streamDue:
		default:
		}
		if s.waiters.Load() == 0 {
			await(s.ctx, s.streamDue)
		}
		sleep(s.ctx, backoff(failures)+rand.N(reopenJitter))
	}
}

// follow applies the messages of one stream. It fails with errNoResponse if the stream is silent.
func (s *session) follow() (opened bool, _ error) {
	silence := silenceLimit(min(s.ttl/3, keepaliveInterval))
	ctx, cancel := context.WithCancelCause(s.ctx)
	defer cancel(nil)
	timer := time.AfterFunc(silence, func() { cancel(errNoResponse) })
	req := request{path: "/v1/session/watch", body: object{"session": s.id}, lane: laneLong,
		stream: true, isSessionStream: true, persistent: true}
	var first sessionUpdate
	d, err := s.t.retry(ctx, req, &first)
	if !timer.Stop() && err != nil {
		return false, errNoResponse
	} else if err != nil {
		return false, err
	}
	err = consume(d.stream, first, silence, func(update sessionUpdate, _ error) bool {
		s.apply(update)
		return true
	})
	s.t.streamBroke(d.route, err)
	return true, err
}
