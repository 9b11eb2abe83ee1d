package baton

import (
	"context"
	"maps"
	"time"
)

// claimID is the message Claim.
type claimID struct {
	Queue, ID string
	Token     int64 `json:"fencing_token,string"`
}

// address adds the fields that identify the claim to a request.
func (id claimID) address(body object) object {
	body["queue"], body["id"], body["fencing_token"] = id.Queue, id.ID, id.Token
	return body
}

// outcomeRequest returns a call of /v1/queue/VERB that ends the claim.
func (id claimID) outcomeRequest(verb string, body object) request {
	return request{path: "/v1/queue/" + verb, body: id.address(body), id: newRequestID()}
}

// claimList is the message Claims.
type claimList struct {
	Revision int64 `json:",string"`
	Jobs     []claimID
}

// claimTerms are the settings of a claim, which do not change.
type claimTerms struct {
	source *source
	// timeLimit is 0 if there is none. The server also enforces it, and an operator can extend it.
	timeLimit time.Duration
	// maxAttempts is the value of [Job.MaxAttempts].
	maxAttempts int
}

// claim is a session's ownership of a job.
type claim struct {
	ownership
	claimTerms
	id claimID

	// The session's mutex guards the remaining fields.
	results   map[string][]byte
	output    []byte // nil if there is none
	progress  progressReport
	followUps followUps
	// overdue is set once the handler has exceeded the time limit, even after another loss.
	overdue *Error
}

// newClaim registers a claimed job. The caller must call forget.
func (s *session) newClaim(ctx context.Context, id claimID, terms claimTerms) *claim {
	c, enclosing := &claim{id: id, claimTerms: terms}, enclosureOf(ctx)
	s.lock()
	defer s.unlock()
	c.initLocked(ctx, s, enclosing)
	s.seeLocked(id.Token)
	s.claims[id] = c
	s.users++
	if loss, ended := context.Cause(s.period).(*Error); ended {
		c.loseLocked(loss)
	}
	return c
}

func (c *claim) forget() {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	delete(c.s.claims, c.id)
	c.s.leaveLocked()
}

// reconcileClaimsLocked compares the server's list of claims with the registered ones.
func (s *session) reconcileClaimsLocked(list claimList) {
	listed := make(map[claimID]bool, len(list.Jobs))
	s.strays = nil
	for _, id := range list.Jobs {
		listed[id] = true
		if s.claims[id] == nil {
			s.strays = append(s.strays, id)
			notify(s.straysFound)
		}
	}
	for id, c := range s.claims {
		if id.Token <= list.Revision && !listed[id] {
			c.loseLocked(lostError(LossJobRemoved, "the job was cancelled, or another client ended its claim"))
		}
	}
}

// beginPoll announces a call that may claim jobs. The caller must call end after it has registered them.
func (s *session) beginPoll() (end func()) {
	done := make(chan struct{})
	s.lock()
	defer s.unlock()
	s.polls[done] = true
	return func() {
		s.lock()
		defer s.unlock()
		delete(s.polls, done)
		close(done)
	}
}

// returnStrays returns the jobs that no poll accounts for, such as those of an attempt that a frozen member served late.
// They would otherwise stay claimed for as long as the session lives.
func (s *session) returnStrays() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.straysFound:
		}
		s.lock()
		strays, polls := s.strays, maps.Clone(s.polls)
		s.unlock()
		// A poll ends with the transport at the latest.
		for done := range polls {
			<-done
		}
		for _, id := range strays {
			s.lock()
			registered := s.claims[id] != nil
			s.unlock()
			if !registered {
				// The call is refused if a worker has finished the job in the meantime.
				req := id.outcomeRequest("return", object{})
				req.cleanup = true
				_ = s.deliver(s.ctx, req, nil)
			}
		}
	}
}

// amend changes the acknowledgement under the session's mutex, unless the handler has returned.
func (c *claim) amend(change func() error) error {
	c.s.lock()
	defer c.s.unlock()
	if c.finished {
		return c.ended
	}
	return change()
}

// hasEffects reports whether the acknowledgement does more than end the job.
func (c *claim) hasEffects() bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return c.output != nil || len(c.results)+len(c.followUps.jobs) > 0
}

// acknowledgement returns the fields of an AcknowledgeJob request, and whether it has results or follow-ups.
func (c *claim) acknowledgement() (body object, writes bool) {
	c.s.lock()
	defer c.s.unlock()
	results := make([]object, 0, len(c.results))
	for key, value := range c.results {
		results = append(results, object{"key": key, "data": value})
	}
	body = object{"results": results}
	if c.output != nil {
		body["output"] = object{"data": c.output}
	}
	if len(c.followUps.jobs) > 0 {
		body["follow_ups"] = c.followUps.jobs
	}
	return body, len(results)+len(c.followUps.jobs) > 0
}
