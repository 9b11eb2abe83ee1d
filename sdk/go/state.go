package baton

import (
	"cmp"
	"context"
	"log/slog"
	"strconv"
	"sync"
	"time"
)

const healthTimeout = 2 * time.Second

// State is the state of a client's session.
type State string

// The states of a session.
const (
	StateIdle      State = "idle"      // The client has not opened a session yet.
	StateConnected State = "connected" // The session is renewed on time.
	StateAtRisk    State = "at_risk"   // Half of the session's safe time has passed without a renewal.
	StateSuspended State = "suspended" // The deadline has passed, but not [Options.SessionGrace].
	StateLost      State = "lost"      // The session has ended, and no new one has opened yet.
	StateClosed    State = "closed"    // Close has stopped waiting for running work.
)

// stateTracker reports each change of a client's state to the listeners.
type stateTracker struct {
	log *slog.Logger

	mu        sync.Mutex
	state     State
	listeners map[*listener[State]]bool
}

func (t *stateTracker) moveTo(next State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state == next || t.state == StateClosed {
		return
	}
	t.state = next
	for l := range t.listeners {
		l.send(next)
	}
}

func (t *stateTracker) current() State {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state
}

// reportLocked passes the session's state to the client, if this is the client's live session.
func (s *session) reportLocked() {
	switch phase := s.phaseLocked(); {
	case s.states == nil:
	case phase >= sessionLost:
		s.states.moveTo(StateLost)
		s.states = nil
	case phase == sessionSuspended:
		s.states.moveTo(StateSuspended)
	case s.atRisk.remaining() <= 0:
		s.states.moveTo(StateAtRisk)
	default:
		s.states.moveTo(StateConnected)
	}
}

// adopt makes the session report its state. It reports false if the session has already ended.
func (s *session) adopt(states *stateTracker) bool {
	s.lock()
	defer s.unlock()
	if s.ctx.Err() == nil {
		s.states = states
		s.reportLocked()
	}
	return s.states != nil
}

// State returns the state of the session. It reads the clock and does no IO.
func (c *Client) State() State {
	state, _ := c.stateAndTimeLeft()
	return state
}

func (c *Client) stateAndTimeLeft() (_ State, left time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.current; s != nil && !c.closed {
		s.lock()
		defer s.unlock()
		if s.reportLocked(); s.ctx.Err() == nil {
			left = max(s.deadline.remaining(), 0)
		}
	}
	return c.states.current(), left
}

// SessionID returns the ID of the live session, as in [Participant.Session], or 0. It does no IO.
func (c *Client) SessionID() (id int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.current; s != nil && s.ctx.Err() == nil {
		id, _ = strconv.ParseInt(s.id, 10, 64)
	}
	return id
}

// OnState passes each later change of [Client.State] to onChange, in order, until stop is called. Each listener runs in its
// own goroutine, so a slow one delays nothing else. A panic is logged.
func (c *Client) OnState(onChange func(State)) (stop func()) {
	t := &c.states
	l := &listener[State]{log: t.log, receive: onChange}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.listeners[l] = true
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.listeners, l)
		l.discard()
	}
}

// Health is the result of [Client.Health].
type Health struct {
	// Healthy reports whether State is [StateConnected], and no
	// candidate or registration is retrying after an error.
	Healthy bool
	State   State
	// TimeLeft is the time until the session is lost unless a renewal succeeds.
	TimeLeft time.Duration
	// Err says why the client is not healthy, and is otherwise nil.
	Err error
}

// Health checks the session, and does no IO while one lives. Otherwise it tries to open one, so that a probe recovers without
// other traffic. It waits until the deadline of ctx, or for 2 s if there is none.
func (c *Client) Health(ctx context.Context) Health {
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, healthTimeout)
		defer cancel()
	}
	var err error
	if c.stopping.Err() == nil && c.State() != StateSuspended {
		_, err = c.session(ctx)
	}
	state, left := c.stateAndTimeLeft()
	switch {
	case state == StateConnected:
		err = c.failingWork()
		return Health{err == nil, state, left, err}
	case state != StateAtRisk && c.stopping.Err() != nil:
		err = closedError()
	}
	return Health{false, state, left, cmp.Or[error](err, newError(ErrUnavailable, "the session is not renewed: %s", c.t.endpoints.describe()))}
}
