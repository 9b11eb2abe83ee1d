package baton

import (
	"context"
	"fmt"
	"time"
)

// claimID is the message Claim.
type claimID struct {
	Queue, ID string
	Token     int64 `json:"fencing_token,string"`
}

// claimList is the message Claims.
type claimList struct {
	Revision int64 `json:",string"`
	Jobs     []claimID
}

// claim is a session's ownership of a job.
type claim struct {
	ownership
	id claimID
	// timeLimit is 0 if there is none. The session's mutex guards results.
	timeLimit time.Duration
	expiry    instant
	results   map[string][]byte
}

// newClaim registers a claimed job. The caller must call forget.
func (s *session) newClaim(ctx context.Context, id claimID, timeLimit time.Duration) *claim {
	c := &claim{ownership: newOwnership(ctx, s), id: id, timeLimit: timeLimit, expiry: now().add(timeLimit)}
	s.lock()
	defer s.unlock()
	s.claims[id] = c
	s.users++
	if loss, ended := context.Cause(s.ctx).(*Error); ended {
		c.loseLocked(loss)
	}
	return c
}

func (c *claim) forget() {
	c.s.lock()
	defer c.s.unlock()
	delete(c.s.claims, c.id)
	c.s.leaveLocked()
}

func (c *claim) enforceTimeLimit() {
	if c.timeLimit > 0 && c.expiry.remaining() <= 0 {
		c.exceedTimeLimit()
	}
}

func (c *claim) exceedTimeLimit() {
	c.lose(lostError(LossTimeLimit, fmt.Sprintf("the job exceeded its time limit of %v", c.timeLimit)))
}

func (s *session) loseUnlistedClaimsLocked(list claimList) {
	listed := make(map[claimID]bool, len(list.Jobs))
	for _, id := range list.Jobs {
		listed[id] = true
	}
	for id, c := range s.claims {
		if id.Token <= list.Revision && !listed[id] {
			c.loseLocked(lostError(LossJobRemoved, "the job was cancelled, or another client ended its claim"))
		}
	}
}

// settle reports the outcome of the job through /v1/queue/VERB, for as long as the session lives.
func (c *claim) settle(verb string, body object) error {
	body["queue"], body["id"], body["fencing_token"] = c.id.Queue, c.id.ID, c.id.Token
	return c.s.deliver(request{path: "/v1/queue/" + verb, body: body, id: newRequestID()}, nil)
}

func (c *claim) encodeResults() []object {
	c.s.lock()
	defer c.s.unlock()
	results := make([]object, 0, len(c.results))
	for key, value := range c.results {
		results = append(results, object{"key": key, "data": value})
	}
	return results
}
