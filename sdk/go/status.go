package baton

import (
	"context"
	"strings"
)

// Participant is a holder or waiter.
type Participant struct {
	// Token is the fencing token. A waiting candidate with a priority gets a new one when it is elected.
	Token int64 `json:"fencing_token,string"`
	// Session is the ID of the participant's session.
	Session int64 `json:",string"`
	// Value is the text that the participant has set, and Label describes its process.
	Value, Label string
	// Shared reports whether a lock is held or requested in shared mode.
	Shared bool `json:"read"`
	// Permits is 0 except for a semaphore.
	Permits int
	// Priority is nil except for a waiting candidate with a [CandidatePriority].
	Priority *int
}

// Blocker is a foreign key: a key under a name that blocks it without holding it or waiting for it,
// such as the holder of a nested name.
type Blocker struct {
	// Key has invalid UTF-8 replaced.
	Key string
	// Token is the key's create revision. The key blocks the waiters that have a greater token.
	Token int64
	// Session is the ID of the key's lease. A key without one (0) blocks until it is deleted.
	Session int64
	// Label describes the session's process.
	Label string
}

// LockStatus is the state of a lock, semaphore or election.
type LockStatus struct {
	Holders []Participant
	// Waiters are in order of succession.
	Waiters []Participant
	// Limit is a semaphore's total number of permits, or 0 if it has none yet.
	Limit int
	// Blockers are in order of creation. The server may list only the oldest.
	Blockers []Blocker
}

// LockStatus returns the holders and waiters of a lock.
func (c *Client) LockStatus(ctx context.Context, lock string) (LockStatus, error) {
	return c.status(ctx, "lock", lock)
}

// Status returns the holders, the waiters and the limit.
func (s *Semaphore) Status(ctx context.Context) (LockStatus, error) {
	return s.c.status(ctx, "semaphore", s.name)
}

// Status returns the leader as the holder, and the other candidates as the waiters.
func (e *Election) Status(ctx context.Context) (LockStatus, error) {
	return e.c.status(ctx, "election", e.name)
}

func (c *Client) status(ctx context.Context, kind, name string) (LockStatus, error) {
	var line struct {
		Places, Candidates []struct {
			Participant
			Holds      bool
			ForeignKey []byte `json:"foreign_key"`
		}
		Limit int
	}
	if err := c.t.read(ctx, "/v1/line", object{kind: name}, &line); err != nil {
		return LockStatus{}, err
	}
	status := LockStatus{Limit: line.Limit}
	for _, place := range append(line.Places, line.Candidates...) {
		switch {
		case len(place.ForeignKey) > 0:
			key := strings.ToValidUTF8(string(place.ForeignKey), "\uFFFD")
			status.Blockers = append(status.Blockers, Blocker{key, place.Token, place.Session, place.Label})
		case place.Holds:
			status.Holders = append(status.Holders, place.Participant)
		default:
			status.Waiters = append(status.Waiters, place.Participant)
		}
	}
	return status, nil
}

// AskToRelease fires [Hold.ReleaseRequested] for the holders of a lock, and returns how many were asked.
func (c *Client) AskToRelease(ctx context.Context, lock, reason string) (int, error) {
	return c.askToRelease(ctx, "lock", lock, reason)
}

// AskToRelease fires [Hold.ReleaseRequested] for the holders, and returns how many were asked.
func (s *Semaphore) AskToRelease(ctx context.Context, reason string) (int, error) {
	return s.c.askToRelease(ctx, "semaphore", s.name, reason)
}

// AskToRelease fires [Hold.ReleaseRequested] for the leader. It returns 1, or 0 if there is no leader.
func (e *Election) AskToRelease(ctx context.Context, reason string) (int, error) {
	return e.c.askToRelease(ctx, "election", e.name, reason)
}

func (c *Client) askToRelease(ctx context.Context, kind, name, reason string) (int, error) {
	var response struct{ Asked int }
	err := c.t.write(ctx, "/v1/ask-to-release", object{kind: name, "reason": reason}, &response)
	return response.Asked, err
}
