package baton

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// sessionPhase is a state of the table "Session" in docs/internals/session-protocol.md.
type sessionPhase int

const (
	sessionLive sessionPhase = iota
	sessionSuspended
	sessionLost
	sessionExpired
)

// session is a lease that the client renews, with the holds and claims that depend on it.
type session struct {
	t          *transport
	background *taskGroup
	// id is decimal, for requests. hexID is for logs, as batonctl and the web UI print it.
	id, hexID string
	ttl       time.Duration
	// stopMargin is the time between the deadline and the earliest expiry on the server.
	stopMargin, renewalInterval time.Duration
	// grace is how long the session can be suspended.
	grace time.Duration
	// incarnation identifies the creation of the cluster in which the session was opened.
	incarnation uint64

	ctx    context.Context // ends with the session; the cause is the loss
	cancel context.CancelCauseFunc
	// lease ends once the server no longer has the session, or the client is closed.
	lease    context.Context
	endLease context.CancelFunc

	// These channels wake the session's tasks.
	straysFound, releaseDue, streamDue chan struct{}
	// These count the waiting holds, the successful renewals, and the undelivered calls of cleanUp.
	waiters, renewals, cleanups atomic.Int64
	// renewalTime is the duration of the latest renewal's successful attempt.
	renewalTime atomic.Int64

	mu               sync.Mutex
	deadline, atRisk instant
	// seen is the highest revision of the session's fencing tokens and renewals.
	seen int64
	// cursor is that of the latest renewal.
	cursor string
	// period is a child of ctx that also ends with a suspension. When the cluster confirms the
	// session, a new period begins and confirmed is closed.
	period    context.Context
	endPeriod context.CancelCauseFunc
	confirmed chan struct{}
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
	users   int
	pending pendingReleases
}

// renewal is the message RenewSessionResponse.
type renewal struct {
	Safe        int64  `json:"safe_ms"`
	Incarnation uint64 `json:"cluster_incarnation,string"`
	Revision    int64  `json:",string"`
	Cursor      string
	sessionUpdate
}

func (c *Client) openSession() (*session, error) {
	t := c.t
	var response struct {
		Session int64 `json:",string"`
		TTL     int64 `json:"ttl_ms"`
		renewal
	}
	body := object{"ttl_ms": millis(c.ttl), "label": c.label}
	sent, err := t.call(t.ctx, request{path: "/v1/session/open", body: body, urgent: true}, &response)
	if err != nil {
		return nil, err
	}
	if response.Session == 0 || response.TTL <= 0 || response.Safe <= 0 {
		return nil, newError(ErrUnavailable, "the response to /v1/session/open has no session; check that the endpoints are Baton members")
	}
	s := &session{
		t:           t,
		background:  &c.background,
		grace:       c.sessionGrace,
		incarnation: response.Incarnation,
		id:          strconv.FormatInt(response.Session, 10),
		hexID:       strconv.FormatInt(response.Session, 16),
		ttl:         fromMillis(response.TTL),
		releaseDue:  make(chan struct{}, 1),
		streamDue:   make(chan struct{}, 1),
		straysFound: make(chan struct{}, 1),
		polls:       map[chan struct{}]bool{},
		holds:       map[uint64]*Hold{},
		claims:      map[claimID]*claim{},
	}
	safe := fromMillis(response.Safe)
	s.stopMargin = max(c.stopMargin, s.ttl-safe)
	s.renewalInterval = time.Duration(float64(s.ttl/3) * (float64(s.ttl-s.stopMargin) / float64(safe)))
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.period, s.endPeriod = context.WithCancelCause(s.ctx)
	s.lease, s.endLease = context.WithCancel(t.ctx)
	s.extendLocked(sent, safe)
	s.supervise("renewal", func() { s.renew(sent) }, 0)
	s.supervise("deadline", s.enforceDeadline, 0)
	s.supervise("watch", s.watch, 0)
	s.supervise("release", s.sendReleases, 0)
	s.supervise("stray job", s.returnStrays, 0)
	return s, nil
}

// extendLocked applies the response to a successful attempt to open or renew.
func (s *session) extendLocked(sent instant, safe time.Duration) {
	safe = min(safe, s.ttl-s.stopMargin)
	s.deadline, s.atRisk = max(s.deadline, sent.add(safe)), sent.add(safe/2)
	if s.phaseLocked() == sessionSuspended && s.deadline.remaining() > 0 {
		s.period, s.endPeriod = context.WithCancelCause(s.ctx)
		close(s.confirmed)
	}
	s.reportLocked()
}

// lock locks the session and applies its deadline. All state is therefore as current as the clock.
// Reading the clock is a system call, so hot paths that do not depend on the deadline lock mu directly.
func (s *session) lock() {
	s.mu.Lock()
	if s.deadline.remaining() <= 0 && s.ctx.Err() == nil {
		s.expireLocked()
	}
}

func (s *session) unlock() { s.mu.Unlock() }

func (s *session) phaseLocked() sessionPhase {
	switch {
	case s.period.Err() == nil:
		return sessionLive
	case s.ctx.Err() == nil:
		return sessionSuspended
	case s.lease.Err() == nil:
		return sessionLost
	}
	return sessionExpired
}

func (s *session) phase() sessionPhase {
	s.lock()
	defer s.unlock()
	return s.phaseLocked()
}

func (s *session) alive() bool { return s.phase() < sessionLost }

// expireLocked suspends or ends a session whose deadline has passed.
func (s *session) expireLocked() {
	const message = "the session was not renewed before its deadline"
	if s.deadline.add(s.grace).remaining() <= 0 {
		s.endLocked(lostError(LossRenewalFailed, message))
		return
	}
	if s.phaseLocked() == sessionSuspended {
		return
	}
	loss := lostError(LossSuspended, message+", and is suspended")
	s.endPeriod(loss)
	s.confirmed = make(chan struct{})
	s.reportLocked()
	for _, h := range s.holds {
		h.suspendLocked(loss)
	}
	for _, c := range s.claims {
		c.loseLocked(loss)
	}
	s.background.start(func() { s.endSuspension(loss) })
}

// currentPeriod returns a context that ends when the session is suspended or lost.
func (s *session) currentPeriod() context.Context {
	s.lock()
	defer s.unlock()
	return s.period
}

// awaitVerdict waits while the session is suspended, and returns its period. The period has ended
// if the session is lost or ctx has ended first.
func (s *session) awaitVerdict(ctx context.Context) context.Context {
	for {
		s.lock()
		period, confirmed := s.period, s.confirmed
		s.unlock()
		if period.Err() == nil {
			return period
		}
		select {
		case <-confirmed:
		case <-s.ctx.Done():
			return period
		case <-ctx.Done():
			return period
		}
	}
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
	if loss.Code == LossRenewalFailed && s.users == len(s.claims) && len(s.pending.all) == 0 && s.cleanups.Load() == 0 {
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
		s.endLease()
		s.end(&e)
	}
}

// seeLocked records a revision for the renewals, so that a cluster can notice that it has lost writes.
func (s *session) seeLocked(revision int64) { s.seen = max(s.seen, revision) }

// describeRenewal fills in a renewal from the session's current state.
func (s *session) describeRenewal(req *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	req.body = object{
		"session": s.id, "cursor": s.cursor,
		"seen_revision": strconv.FormatInt(s.seen, 10), "cluster_incarnation": strconv.FormatUint(s.incarnation, 10),
	}
	if ids, _ := s.dueLocked(); ids != nil {
		req.body["releases"] = ids
	}
	// The hedges of a whole fleet would be a storm of handshakes, so only a client that waits for
	// something is in a hurry to leave a hung member.
	req.firstHedgeDelay, req.sessionDeadline = 0, s.deadline
	if s.waiters.Load() == 0 && s.t.polls.Load() == 0 {
		reserve := time.Duration(float64(max(s.ttl, 10*time.Second)) * (0.10 + 0.05*rand.Float64()))
		req.firstHedgeDelay = max(s.deadline.remaining()-reserve, 0)
	}
}

// renewOnce sends a renewal, and ends the session if the cluster no longer has it or was restored.
func (s *session) renewOnce(ctx context.Context) (instant, error) {
	req := request{path: "/v1/session/renew", lane: laneRenewal, hedgeDelayMax: s.ttl / 5, persistent: true, refresh: s.describeRenewal}
	s.describeRenewal(&req)
	var response renewal
	sent, err := s.t.call(ctx, req, &response)
	s.endIfExpired(err)
	// A backup can contain the session without its later holds. A failed call leaves 0.
	if theirs := response.Incarnation; theirs != 0 && theirs != s.incarnation {
		loss := lostError(LossSessionExpired, "the cluster was reset or restored")
		s.end(loss)
		err = loss
	}
	if err != nil {
		return 0, err
	}
	s.lock()
	s.seeLocked(response.Revision)
	s.cursor = response.Cursor
	s.extendLocked(sent, fromMillis(response.Safe))
	s.unlock()
	s.renewalTime.Store(int64(now() - sent))
	s.renewals.Add(1)
	notify(s.streamDue)
	s.apply(response.sessionUpdate)
	return sent, nil
}

func (s *session) renew(sent instant) {
	// After a pause beyond the deadline, a renewal would only delay the successors.
	for sleepUntil(s.ctx, sent.add(s.renewalInterval)) && s.alive() {
		s.insist(s.ctx, "baton: cannot renew the session", func() error {
			renewed, err := s.renewOnce(s.ctx)
			sent = max(sent, renewed)
			return err
		})
	}
}

// renewForHandlers keeps a session that is presumed lost on the server while handlers run, so that their outcomes count.
func (s *session) renewForHandlers() {
	for s.t.ctx.Err() == nil && s.hasHandlers() {
		due := now().add(s.ttl / 3)
		ctx, cancel := context.WithTimeout(s.t.ctx, s.ttl/3)
		_, err := s.renewOnce(ctx)
		cancel()
		if detailsOf(err).Code == LossSessionExpired {
			return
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
	for wasSuspended := false; s.ctx.Err() == nil; {
		s.lock()
		wake, limit, suspended := s.atRisk, s.deadline, s.phaseLocked() != sessionLive
		if suspended {
			limit = limit.add(s.grace)
		}
		if wake.remaining() <= 0 {
			// After a late renewal, the next risk can begin before this deadline.
			wake = min(limit, now().add(s.ttl/50))
		}
		s.reportLocked()
		s.unlock()
		if suspended && !wasSuspended && s.ctx.Err() == nil {
			s.t.log.Warn("baton: the session is suspended, and its holds are not valid", "session", s.hexID)
		} else if wasSuspended && !suspended {
			s.t.log.Info("baton: the cluster has confirmed the suspended session", "session", s.hexID)
		}
		wasSuspended = suspended
		sleepUntil(s.ctx, wake)
	}
	if loss := context.Cause(s.ctx); !errors.Is(loss, ErrClosed) {
		s.t.log.Warn("baton: the session has ended, and its holds are lost", "session", s.hexID, "error", loss)
	}
}
