package baton

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"
)

// cleanupTimeout limits the last calls of a session. If they fail, the session expires instead.
const cleanupTimeout = 5 * time.Second

// watchDeferral limits how long the session's stream waits for a renewal after a failover. If all clients of a failed member
// reopened their streams at once, the TLS handshakes would make their renewals time out.
const watchDeferral = 3 * time.Second

// session is a lease that the client renews, with the holds and claims that depend on it.
type session struct {
	t          *transport
	background *taskGroup
	id         string
	ttl        time.Duration
	// stopMargin is the time between the deadline and the earliest expiry on the server.
	stopMargin, renewalInterval time.Duration

	ctx    context.Context // ends with the session; the cause is the loss
	cancel context.CancelCauseFunc

	releaseDue, straysFound chan struct{}
	closeOnce               sync.Once
	closeErr                error

	mu               sync.Mutex
	deadline, atRisk instant
	// states is set while this is the client's live session.
	states *stateTracker
	lastID uint64
	holds  map[uint64]*Hold
	claims map[claimID]*claim
	// polls has a channel for each poll that is in flight, which is closed once the poll's claims are registered.
	polls map[chan struct{}]bool
	// strays lists the claims that the server has reported and no worker has registered yet.
	strays []claimID
	// users counts the holds and claims that the application has not finished with.
	users int
	// unreleased lists the holds whose release has yet to be delivered.
	unreleased []*Hold
}

// renewalTimeout is short enough for several attempts before the deadline.
func renewalTimeout(ttl time.Duration) time.Duration { return min(ttl/5, firstAttemptTimeout) }

func openSession(t *transport, background *taskGroup, ttl, stopMargin time.Duration, label string) (*session, error) {
	var response struct {
		Session int64 `json:",string"`
		TTL     int64 `json:"ttl_ms"`
		Safe    int64 `json:"safe_ms"`
	}
	body := object{"ttl_ms": millis(ttl), "label": label}
	sent, err := t.call(t.ctx, request{path: "/v1/session/open", body: body, lane: laneRenewal}, &response)
	if err != nil {
		return nil, err
	}
	if response.Session == 0 || response.TTL <= 0 || response.Safe <= 0 {
		return nil, newError(ErrUnavailable, "the response to /v1/session/open has no session; check that the endpoints are Baton members")
	}
	s := &session{
		t:           t,
		background:  background,
		id:          strconv.FormatInt(response.Session, 10),
		ttl:         fromMillis(response.TTL),
		releaseDue:  make(chan struct{}, 1),
		straysFound: make(chan struct{}, 1),
		polls:       map[chan struct{}]bool{},
		holds:       map[uint64]*Hold{},
		claims:      map[claimID]*claim{},
	}
	safe := fromMillis(response.Safe)
	s.stopMargin = max(stopMargin, s.ttl-safe)
	s.renewalInterval = time.Duration(float64(s.ttl/3) * (float64(s.ttl-s.stopMargin) / float64(safe)))
	s.extendLocked(sent, safe)
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.supervise("renewal", func() { s.renew(sent) }, 0)
	s.supervise("deadline", s.enforceDeadline, 0)
	s.supervise("watch", s.watch, 0)
	s.supervise("release", s.retryReleases, 0)
	s.supervise("stray job", s.returnStrays, 0)
	return s, nil
}

// extendLocked applies the response to a successful attempt to open or renew.
func (s *session) extendLocked(sent instant, safe time.Duration) {
	safe = min(safe, s.ttl-s.stopMargin)
	s.deadline, s.atRisk = max(s.deadline, sent.add(safe)), sent.add(safe/2)
	s.reportLocked()
}

// lock locks the session and ends it if its deadline has passed. All state is therefore as current as the clock.
// Reading the clock is a system call, so hot paths that do not depend on the deadline lock mu directly.
func (s *session) lock() {
	s.mu.Lock()
	if s.deadline.remaining() <= 0 && s.ctx.Err() == nil {
		s.endLocked(lostError(LossRenewalFailed, "the session was not renewed before its deadline"))
	}
}

func (s *session) unlock() { s.mu.Unlock() }

func (s *session) alive() bool {
	s.lock()
	defer s.unlock()
	return s.ctx.Err() == nil
}

// end loses all holds and claims, and stops the regular renewals.
func (s *session) end(loss *Error) {
	s.lock()
	defer s.unlock()
	s.endLocked(loss)
}

func (s *session) endLocked(loss *Error) {
	if s.ctx.Err() != nil {
		return
	}
	s.cancel(loss)
	s.reportLocked()
	// Anything but a claim has to expire once its loss is signalled.
	if loss.Code == LossRenewalFailed && s.users == len(s.claims) && len(s.unreleased) == 0 {
		s.background.start(s.renewForHandlers)
	}
	for _, h := range s.holds {
		h.loseLocked(loss)
	}
	for _, c := range s.claims {
		c.loseLocked(loss)
	}
	s.closeIfUnusedLocked()
}

// leaveLocked ends one use of the session.
func (s *session) leaveLocked() {
	s.users--
	s.closeIfUnusedLocked()
}

// closeIfUnusedLocked closes an ended session once no work relies on it. Closing earlier would release under running work.
func (s *session) closeIfUnusedLocked() {
	if s.users == 0 && s.ctx.Err() != nil {
		s.background.start(func() { _ = s.close() })
	}
}

func (s *session) close() error {
	s.closeOnce.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		req := request{path: "/v1/session/close", body: object{"session": s.id}, lane: laneRenewal}
		_, s.closeErr = s.t.call(ctx, req, nil)
	})
	return s.closeErr
}

// abandon ends the session without closing it, and releases the holds that are not running.
func (s *session) abandon(running map[*ownership]*activity) error {
	s.lock()
	holds := slices.Clone(s.unreleased)
	for _, h := range s.holds {
		if running[&h.ownership] == nil {
			holds = append(holds, h)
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
	for _, h := range holds {
		go func() {
			_, err := s.t.call(ctx, s.releaseRequest(h.id), nil)
			results <- err
		}()
	}
	var failure error
	for range holds {
		if err := <-results; reasonOf(err) != reasonSessionExpired {
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

// call sends a call that is pointless after the session has ended, and ends the session if the server no longer has it.
func (s *session) call(ctx context.Context, req request, out any) (instant, error) {
	ctx, cancel := alsoUntil(ctx, s.ctx)
	defer cancel()
	sent, err := s.t.call(ctx, req, out)
	s.endIfExpired(err)
	return sent, err
}

func (s *session) endIfExpired(err error) {
	if e := detailsOf(err); e.Reason == reasonSessionExpired {
		s.end(&e)
	}
}

// deliver retries a call for as long as the session lives, unless the server rejects it for good.
func (s *session) deliver(req request, out any) error {
	req.persistent = true
	for retries := 0; ; retries++ {
		_, err := s.call(s.ctx, req, out)
		switch {
		case err == nil:
			return nil
		case !s.alive():
			return context.Cause(s.ctx)
		case !isRetriable(err):
			return err
		}
		sleep(s.ctx, backoff(retries))
	}
}

// keepTrying repeats a background task until the session ends. It logs the first failure of each series.
func (s *session) keepTrying(failure string, task func() error) {
	for failures := 0; s.alive(); {
		err := task()
		if err == nil {
			failures = 0
			continue
		}
		if failures == 0 && s.alive() {
			s.t.log.Warn(failure, "session", s.id, "error", err)
		}
		sleep(s.ctx, min(backoff(failures), s.ttl/10))
		failures++
	}
}

func (s *session) renewalRequest() request {
	return request{
		path:           "/v1/session/renew",
		body:           object{"session": s.id},
		lane:           laneRenewal,
		attemptTimeout: renewalTimeout(s.ttl),
		persistent:     true,
	}
}

func (s *session) renew(sent instant) {
	req := s.renewalRequest()
	s.keepTrying("baton: cannot renew the session", func() error {
		// After a pause beyond the deadline, a renewal would only delay the successors.
		if !sleepUntil(s.ctx, sent.add(s.renewalInterval)) || !s.alive() {
			return nil
		}
		var response struct {
			Safe int64 `json:"safe_ms"`
		}
		renewed, err := s.call(s.ctx, req, &response)
		if err != nil {
			return err
		}
		sent = renewed
		s.lock()
		defer s.unlock()
		s.extendLocked(sent, fromMillis(response.Safe))
		return nil
	})
}

// renewForHandlers keeps a session that is presumed lost on the server while handlers run, so that their outcomes count.
func (s *session) renewForHandlers() {
	for s.t.ctx.Err() == nil && s.hasHandlers() {
		due := now().add(s.ttl / 3)
		ctx, cancel := context.WithTimeout(s.t.ctx, s.ttl/3)
		_, err := s.t.call(ctx, s.renewalRequest(), nil)
		cancel()
		if reasonOf(err) == reasonSessionExpired {
			return
		}
		if err != nil {
			due = now().add(min(s.ttl/20, time.Second))
		}
		sleepUntil(s.t.ctx, due)
	}
}

// hasHandlers reports whether the handler of any claim has yet to produce an outcome.
func (s *session) hasHandlers() bool {
	s.lock()
	defer s.unlock()
	for _, c := range s.claims {
		if !c.finished {
			return true
		}
	}
	return false
}

// enforceDeadline signals the risk and the loss on time, even while a renewal is blocked.
func (s *session) enforceDeadline() {
	for s.ctx.Err() == nil {
		s.lock()
		wake := s.atRisk
		if wake.remaining() <= 0 {
			// After a late renewal, the next risk can begin before this deadline.
			wake = min(s.deadline, now().add(s.ttl/50))
		}
		s.reportLocked()
		s.unlock()
		sleepUntil(s.ctx, wake)
	}
	if loss := context.Cause(s.ctx); !errors.Is(loss, ErrClosed) {
		s.t.log.Warn("baton: the session has ended, and its holds are lost", "session", s.id, "error", loss)
	}
}

type sessionUpdate struct {
	Holds  []holdStatus
	Claims *claimList
}

func (s *session) watch() {
	keepalive := min(s.ttl/3, keepaliveInterval)
	req := request{path: "/v1/session/watch", body: object{"session": s.id}, deferral: watchDeferral, persistent: true}
	s.keepTrying("baton: cannot watch the session", func() error {
		for update, err := range stream[sessionUpdate](s.ctx, s.t, req, keepalive) {
			if err != nil {
				s.endIfExpired(err)
				return err
			}
			for _, h := range s.apply(update) {
				s.t.log.Warn("baton: "+h.warning, h.kind, h.name)
			}
		}
		return nil
	})
}

// apply returns the waiters that have a new warning, which the caller logs without the mutex.
func (s *session) apply(update sessionUpdate) (warned []*Hold) {
	s.lock()
	defer s.unlock()
	for _, status := range update.Holds {
		if h := s.holds[status.ID]; h != nil {
			h.streamed = true
			h.applyLocked(status)
			if status.State == "WAITING" && status.Warning != h.warning {
				if h.warning = status.Warning; h.warning != "" {
					warned = append(warned, h)
				}
			}
		}
	}
	if update.Claims != nil {
		s.reconcileClaimsLocked(*update.Claims)
	}
	return warned
}

func (s *session) releaseRequest(id uint64) request {
	return request{path: "/v1/session/release", body: object{"session": s.id, "id": id}}
}

// releaseLater hands a release to the background. Without it, the hold would last as long as the session is renewed.
func (s *session) releaseLater(h *Hold) {
	s.lock()
	defer s.unlock()
	s.unreleased = append(s.unreleased, h)
	notify(s.releaseDue)
}

// retryReleases keeps each hold listed until its release is delivered, so that a restart of the task loses none.
func (s *session) retryReleases() {
	s.keepTrying("baton: cannot release a hold", func() error {
		s.lock()
		holds := slices.Clone(s.unreleased)
		s.unlock()
		if len(holds) == 0 {
			select {
			case <-s.ctx.Done():
			case <-s.releaseDue:
			}
		}
		var failure error
		for _, h := range holds {
			if err := s.deliver(s.releaseRequest(h.id), nil); err != nil {
				failure = err
				continue
			}
			s.lock()
			s.unreleased = slices.DeleteFunc(s.unreleased, func(each *Hold) bool { return each == h })
			s.unlock()
		}
		return failure
	})
}
