package baton

import (
	"context"
	"errors"
	"maps"
	"time"
)

// cleanupTimeout limits the last calls of a closing client. If they fail, the session expires instead.
const cleanupTimeout = 5 * time.Second

// deliver retries a call until ctx ends, even if the session ends first.
func (s *session) deliver(ctx context.Context, req request, out any) error {
	req.persistent = true
	_, err := s.t.call(ctx, req, out)
	s.endIfExpired(err)
	return err
}

// cleanUp delivers a call in the background, even after the session is lost. A new Raft leader
// extends every lease, so whatever is left behind blocks others for another TTL.
func (s *session) cleanUp(req request) {
	req.cleanup = true
	s.cleanups.Add(1)
	s.background.start(func() {
		defer s.cleanups.Add(-1)
		s.insist(s.lease, "baton: cannot clean up; retrying", func() error { return s.deliver(s.lease, req, nil) })
	})
}

// insist repeats a call until it succeeds or ctx ends, even after a refusal, which it logs once.
func (s *session) insist(ctx context.Context, failure string, call func() error) {
	for failures := 0; ctx.Err() == nil; failures++ {
		err := call()
		if err == nil {
			return
		}
		if failures == 0 && s.alive() {
			s.t.log.Warn(failure, "session", s.hexID, "error", err)
		}
		sleep(ctx, min(backoff(failures), s.ttl/10))
	}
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

// abandon ends the session without closing it, and releases the holds that are not in use.
func (s *session) abandon(inUse map[*ownership]bool) error {
	s.lock()
	for _, h := range s.holds {
		if !inUse[&h.ownership] {
			h.beginReleaseLocked()
		}
	}
	pending := maps.Clone(s.pending.all)
	s.endLocked(closedLoss())
	s.unlock()
	for o := range inUse {
		o.lose(closedLoss())
	}

	ctx, cancel := context.WithTimeout(s.lease, cleanupTimeout)
	defer cancel()
	for _, h := range pending {
		if h.endLinger(false); !await(ctx, h.released) && s.lease.Err() == nil {
			return s.t.outageError(ctx.Err())
		}
	}
	return nil
}
