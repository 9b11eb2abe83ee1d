package baton

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

// cleanupTimeout limits the last calls of a closing client. If they fail, the session expires instead.
const cleanupTimeout = 5 * time.Second

// deliver retries a call until ctx ends, unless the server rejects it for good.
func (s *session) deliver(ctx context.Context, req request, out any) error {
	req.persistent = true
	for retries := 0; ctx.Err() == nil; retries++ {
		_, err := s.t.call(ctx, req, out)
		if s.endIfExpired(err); isFinal(err) {
			return err
		}
		sleep(ctx, backoff(retries))
	}
	return context.Cause(ctx)
}

// cleanUp delivers a call in the background, even after the session is lost.
// A new Raft leader extends every lease, so whatever is left behind blocks others for another TTL.
func (s *session) cleanUp(req request) {
	req.cleanup = true
	done := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups[done] = true
	s.background.start(func() {
		defer close(done)
		// A live session keeps what it has not released, so it also retries after a refusal.
		for failures := 0; ; failures++ {
			err := s.deliver(s.lease, req, nil)
			if err == nil || !s.alive() {
				break
			}
			if failures == 0 {
				s.t.log.Warn("baton: cannot release; retrying", "session", s.hexID, "error", err)
			}
			sleep(s.ctx, backoff(failures))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.cleanups, done)
	})
}

// leaveLocked ends one use of the session.
func (s *session) leaveLocked() {
	s.users--
	s.closeIfUnusedLocked()
}

// closeIfUnusedLocked closes a lost session once no work relies on it. Closing earlier would
// release under running work.
func (s *session) closeIfUnusedLocked() {
	if s.users == 0 && s.ctx.Err() != nil && !errors.Is(context.Cause(s.ctx), ErrClosed) {
		s.background.start(func() {
			defer s.endLease()
			req := s.closeRequest()
			req.cleanup = true
			_ = s.deliver(s.lease, req, nil)
		})
	}
}

func (s *session) closeRequest() request {
	return request{path: "/v1/session/close", body: object{"session": s.id}, lane: laneRenewal}
}

// close closes the session of a closing client.
func (s *session) close() error {
	if s.phase() == sessionExpired {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_, err := s.t.call(ctx, s.closeRequest(), nil)
	return err
}

// abandon ends the session without closing it, and releases the holds that are not running.
func (s *session) abandon(running map[*ownership]*activity) error {
	s.lock()
	for _, h := range s.holds {
		if running[&h.ownership] == nil {
			h.beginReleaseLocked()
		}
	}
	undelivered := slices.Collect(maps.Keys(s.cleanups))
	for _, h := range s.pending {
		h.awaited = true
		undelivered = append(undelivered, h.released)
	}
	s.endLocked(closedLoss())
	s.unlock()
	for o := range running {
		o.lose(closedLoss())
	}

	ctx, cancel := context.WithTimeout(s.lease, cleanupTimeout)
	defer cancel()
	for _, done := range undelivered {
		if !await(ctx, done) && s.lease.Err() == nil {
			return s.t.outageError(ctx.Err())
		}
	}
	return nil
}
