package baton

import (
	"context"
	"net/http"
	"time"
)

// FailBack attempts a failback without its delay.
func (c *Client) FailBack() bool { return c.t.failBack() }

// Patient keeps a new client from hedging a call that is only slow, as on a busy machine. A test
// needs it to count requests, or to expect a definite outcome from a large request.
func (c *Client) Patient() *Client {
	c.t.hedgeDelay, c.t.timeout = time.Minute, 2*time.Minute
	return c
}

// LingeringFor sets how long the background releases of a new client wait for an acquisition.
func (c *Client) LingeringFor(d time.Duration) *Client {
	c.linger = d
	return c
}

// Endpoint returns the URL of the endpoint that gets the client's calls.
func (c *Client) Endpoint() string { return c.t.endpoints.current().url }

// PendingReleases returns the number of the current session's releases that are not confirmed.
func (c *Client) PendingReleases() int {
	s, _ := c.sessionOrOpening()
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pending.all)
}

// SkipFloorCheck makes a new client act as if it had already reached the cluster.
func (c *Client) SkipFloorCheck() { c.t.meetsFloor.Store(true) }

// DialLike makes a new client with one endpoint use the in-memory network of another client.
func (c *Client) DialLike(other *http.Client) {
	for _, pool := range c.t.endpoints.current().pools {
		pool.DialContext = other.Transport.(*http.Transport).DialContext
	}
}

// LoseSession ends the session as a missed deadline does. The lease lives on.
func (c *Client) LoseSession(ctx context.Context) error {
	s, err := c.session(ctx)
	if err == nil {
		s.end(lostError(LossRenewalFailed, "test"))
	}
	return err
}

// AwaitListener waits until the listener's first call, or a later one, has returned.
func (c *Candidate) AwaitListener() {
	for ; ; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		returned := c.returned
		c.mu.Unlock()
		if returned != nil {
			<-returned
			return
		}
	}
}

// PushesTo returns the number of pushes to a group that are in progress.
func (q *Queue) PushesTo(group string) int {
	q.c.pushOrder.mu.Lock()
	defer q.c.pushOrder.mu.Unlock()
	return q.c.pushOrder.queues[q.orderName(object{"group": group}, "group")].Len()
}

// HungAfter sets the time after which a handler that must stop counts as hung.
func HungAfter(d time.Duration) WorkOption {
	return func(w *worker) error {
		w.hungAfter = d
		return nil
	}
}
