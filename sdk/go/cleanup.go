package baton

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// cleanupTimeout limits the last calls of a closing client. If they fail, the session expires instead.
const cleanupTimeout = 5 * time.Second

// deliver retries a steady call until ctx ends, unless the server rejects it for good.
func (s *session) deliver(ctx context.Context, req request, out any) error {
	req.persistent, req.steady = true, always
	for retries := 0; ctx.Err() == nil; retries++ {
		_, err := s.t.call(ctx, req, out)
		if s.endIfExpired(err); isFinal(err) {
			return err
		}
		sleep(ctx, backoff(retries))
	}
	return context.Cause(ctx)
}

// cleanUp delivers a call in the background, even after the session is lost, and then calls done.
// A new Raft leader extends every lease, so whatever is left behind blocks others for another TTL.
func (s *session) cleanUp(req request, done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups[&req] = true
	s.background.start(func() {
		defer done()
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
		delete(s.cleanups, &req)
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
			_ = s.deliver(s.lease, s.closeRequest(), nil)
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
	var calls []request
	for req := range s.cleanups {
		calls = append(calls, *req)
	}
	for _, h := range s.holds {
		if running[&h.ownership] == nil {
			calls = append(calls, h.releaseRequest())
		}
	}
	s.endLocked(closedLoss())
	s.unlock()
	for o := range running {
		o.lose(closedLoss())
	}

	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	results := make(chan error)
	for _, call := range calls {
		go func() {
			_, err := s.t.call(ctx, call, nil)
			results <- err
		}()
	}
	var failure error
	for range calls {
		if err := <-results; reasonOf(err) != reasonSessionExpired {
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}
