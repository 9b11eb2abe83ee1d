package baton

import (
	"context"
	"errors"
	"slices"
	"time"
)

const (
	// releasesMax limits the hold IDs in a release or a renewal.
	releasesMax = 1000
	// carriedMax limits those in an acquisition, for which any that is left out can cause BUSY.
	carriedMax = 50_000
	// defaultLinger is how long a background release waits for an acquisition that carries it.
	defaultLinger = time.Millisecond
	// carriedLingers is how many times longer it then waits for the response to that acquisition.
	carriedLingers = 50
)

// BackgroundRelease makes the hold's release return at once, and report only a loss that the client
// already knows of. The release travels with the client's next acquisition, or alone after 1 ms, so
// a busy caller needs one round trip per lock. Default: the release waits for the cluster.
func BackgroundRelease() AcquireOption { return func(a *acquisition) { a.releasesInBackground = true } }

// beginReleaseLocked adds the hold to the session's pending releases.
func (h *Hold) beginReleaseLocked() {
	if h.released == nil {
		h.released = make(chan struct{})
		h.s.pending.add(h)
		if h.linger == nil {
			notify(h.s.releaseDue)
		}
	}
}

// endLinger drops a lingering release if the hold has ended, and otherwise makes the release due.
// It leaves a release that is already due to the call that may be in flight.
func (h *Hold) endLinger(hasEnded bool) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if h.linger == nil {
		return
	}
	h.linger.Stop()
	h.linger = nil
	if hasEnded {
		h.s.pending.end(h)
	} else {
		h.s.pending.makeDue(h)
		notify(h.s.releaseDue)
	}
}

// release waits for the cluster for at most timeout, and not at all while the session is suspended
// or lost.
func (h *Hold) release(timeout time.Duration) error {
	defer h.forget()
	h.lock()
	// One critical section, because finishing wakes goroutines that may acquire the same name.
	loss := h.finishLocked(lostError(LossReleased, "the hold has been released"))
	if h.releasesInBackground && h.held && h.released == nil {
		h.linger = time.AfterFunc(h.c.linger, func() { h.endLinger(false) })
	}
	h.beginReleaseLocked()
	h.awaited = timeout > 0
	period := h.s.period
	h.s.unlock()
	if timeout <= 0 {
		return loss
	}
	ctx, cancel := context.WithTimeout(period, timeout)
	defer cancel()
	await(ctx, h.released)

	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.awaited = false
	switch end := context.Cause(h.s.ctx); {
	case loss != nil, h.surrendered:
		return loss
	case h.lostBefore != nil:
		loss = h.lostBefore.toError()
	case detailsOf(end).Code == LossSessionExpired && !errors.Is(end, ErrClosed) && h.s.pending.all[h.id] != nil:
		// The session was revoked before its deadline, possibly during the work.
		loss = end
	default:
		return nil
	}
	// Nested holds can outlive this one.
	h.forfeitLocked(loss)
	return loss
}

// dueLocked returns the IDs of the oldest releases that are due, and whether a caller waits for any.
func (s *session) dueLocked() (ids []uint64, awaited bool) {
	for _, h := range s.pending.due[:min(len(s.pending.due), releasesMax)] {
		ids, awaited = append(ids, h.id), awaited || h.awaited
	}
	return ids, awaited
}

// sendReleases sends the releases that are due, one call at a time, for as long as the server may have
// the session.
func (s *session) sendReleases() {
	req := request{path: "/v1/session/release", urgent: true, refresh: func(r *request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		ids, awaited := s.dueLocked()
		r.body, r.cleanup = object{"session": s.id, "ids": ids}, !awaited
	}}
	for due := true; due; due = await(s.lease, s.releaseDue) {
		s.insist(s.lease, "baton: cannot release; retrying", func() error {
			var response struct{ Released []releasedHold }
			if req.refresh(&req); len(req.body["ids"].([]uint64)) == 0 {
				return nil
			}
			if err := s.deliver(s.lease, req, &response); err != nil {
				return err
			}
			return s.confirmReleases(response.Released)
		})
	}
}

// releasedHold is the message ReleasedHold.
type releasedHold struct {
	ID   uint64 `json:",string"`
	Lost *wireLoss
}

// confirmReleases ends pending releases. It fails if the response lists none.
func (s *session) confirmReleases(released []releasedHold) error {
	losses := make(map[uint64]*wireLoss, len(released))
	for _, each := range released {
		losses[each.ID] = each.Lost
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.pending.due)
	s.pending.due = slices.DeleteFunc(s.pending.due, func(h *Hold) (ended bool) {
		if h.lostBefore, ended = losses[h.id]; ended {
			s.pending.end(h)
		}
		return ended
	})
	if len(s.pending.due) == before {
		return errors.New("the response lists no released hold")
	}
	notify(s.releaseDue)
	return nil
}

// releasesFor returns the releases field of an Acquire call: the client's pending releases
// that share one of the names, and with mayWait those that linger. The server commits a release
// before a try, which an unrelated one would therefore delay.
//
// The call takes over the lingering releases that no other call has. The caller must end their linger.
func (c *Client) releasesFor(names []string, mayWait bool) (releases []object, taken []*Hold) {
	c.mu.Lock()
	sessions := c.sessions
	c.mu.Unlock()
	room := carriedMax
	for _, s := range sessions {
		if s.lease.Err() != nil {
			continue
		}
		s.mu.Lock()
		ids := s.pending.carried(names, mayWait)
		ids = ids[:min(len(ids), room)]
		room -= len(ids)
		for _, id := range ids {
			if h := s.pending.all[id]; s.pending.take(h) {
				taken = append(taken, h)
				h.linger.Reset(carriedLingers * c.linger)
			}
		}
		s.mu.Unlock()
		if len(ids) > 0 {
			releases = append(releases, object{"session": s.id, "ids": ids})
		}
	}
	return releases, taken
}
