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
)

// BackgroundRelease makes the hold's release return at once, which saves a round trip. The release
// then reports only a loss that the client already knows of. Default: it waits for the cluster.
func BackgroundRelease() AcquireOption { return func(a *acquisition) { a.releasesInBackground = true } }

// beginReleaseLocked adds the hold to the session's pending releases.
func (h *Hold) beginReleaseLocked() {
	if h.released == nil {
		h.released = make(chan struct{})
		h.s.pending = append(h.s.pending, h)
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
	case detailsOf(end).Code == LossSessionExpired && !errors.Is(end, ErrClosed) && slices.Contains(h.s.pending, h):
		// The session was revoked before its deadline, possibly during the work.
		loss = end
	default:
		return nil
	}
	// Nested holds can outlive this one.
	h.forfeitLocked(loss)
	return loss
}

// pendingLocked returns the IDs of the oldest pending releases, and whether a caller waits for any.
func (s *session) pendingLocked() (ids []uint64, awaited bool) {
	for _, h := range s.pending[:min(len(s.pending), releasesMax)] {
		ids, awaited = append(ids, h.id), awaited || h.awaited
	}
	return ids, awaited
}

// sendReleases sends the pending releases, one call at a time, for as long as the server may have
// the session.
func (s *session) sendReleases() {
	req := request{path: "/v1/session/release", urgent: true, refresh: func(r *request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		ids, awaited := s.pendingLocked()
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
	before := len(s.pending)
	s.pending = slices.DeleteFunc(s.pending, func(h *Hold) (ended bool) {
		if h.lostBefore, ended = losses[h.id]; ended {
			close(h.released)
		}
		return ended
	})
	if len(s.pending) == before {
		return errors.New("the response lists no released hold")
	}
	notify(s.releaseDue)
	return nil
}

// releasesOf returns the releases field of an Acquire call: the client's oldest pending releases
// that share one of the names.
func (c *Client) releasesOf(names []string) (releases []object) {
	c.mu.Lock()
	sessions := c.sessions
	c.mu.Unlock()
	room := carriedMax
	for _, s := range sessions {
		var ids []uint64
		s.mu.Lock()
		for _, h := range s.pending {
			if room > 0 && slices.ContainsFunc(names, func(name string) bool { return slices.Contains(h.names, name) }) {
				ids, room = append(ids, h.id), room-1
			}
		}
		s.mu.Unlock()
		if len(ids) > 0 && s.lease.Err() == nil {
			releases = append(releases, object{"session": s.id, "ids": ids})
		}
	}
	return releases
}
