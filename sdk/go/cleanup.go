package baton

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

// cleanupTimeout limits the last calls of a closing client. If they fail, the session expires instead.
const cleanupTimeout = 5 * time.Second

// retryRound limits a call while the session is suspended or lost. The attempts of one call get
// longer, which helps with a slow cluster, but would delay the recovery from an outage.
const retryRound = 2 * firstAttemptTimeout

// cleanup is a call that frees something on the server.
type cleanup struct {
	request
	// election is set for the release of a candidacy.
	election string
	// done is closed when the call needs no more retries.
	done chan struct{}
}

// round returns the context of one call in a loop that outlasts outages.
func (s *session) round(ctx context.Context) (context.Context, context.CancelFunc) {
	if period := s.currentPeriod(); period.Err() == nil {
		return alsoUntil(ctx, period)
	}
	return context.WithTimeout(ctx, retryRound)
}

// deliver retries a call until ctx ends, unless the server rejects it for good.
func (s *session) deliver(ctx context.Context, req request, out any) error {
	req.persistent = true
	for retries := 0; ctx.Err() == nil; retries++ {
		round, cancel := s.round(ctx)
		_, err := s.t.call(round, req, out)
		cancel()
		if s.endIfExpired(err); err == nil || !isRetriable(err) {
			return err
		}
		sleep(ctx, backoff(retries))
	}
	return context.Cause(ctx)
}

// cleanUp delivers a call in the background, even after the session is lost. A new Raft leader
// extends every lease, so whatever the client leaves behind blocks others for another TTL.
func (s *session) cleanUp(call *cleanup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups[call], call.done = true, make(chan struct{})
	s.background.start(func() {
		defer close(call.done)
		// A live session keeps what it has not released, so it also retries after a refusal.
		for failures := 0; ; failures++ {
			err := s.deliver(s.lease, call.request, nil)
			if err == nil || !s.alive() {
				break
			}
			if failures == 0 {
				s.t.log.Warn("baton: cannot release; retrying", "session", s.id, "error", err)
			}
			sleep(s.ctx, backoff(failures))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.cleanups, call)
	})
}

// releaseCall returns the call that ends the hold on the server.
func (h *Hold) releaseCall() *cleanup {
	call := &cleanup{request: request{path: "/v1/session/release", body: object{"session": h.s.id, "id": h.id}}}
	if h.kind == "election" {
		call.election = h.name
	}
	return call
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
	if s.lease.Err() != nil {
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
	calls := slices.Collect(maps.Keys(s.cleanups))
	for _, h := range s.holds {
		if running[&h.ownership] == nil {
			calls = append(calls, h.releaseCall())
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
			_, err := s.t.call(ctx, call.request, nil)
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
