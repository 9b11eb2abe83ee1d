package baton

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"
)

const claimBatchMax = 60

// source is one queue of a worker.
type source struct {
	c       *Client
	name    string
	handler Handler                     // includes the middleware
	policy  atomic.Pointer[QueuePolicy] // nil before the first response
}

func (w *worker) addSource(route Route) error {
	switch {
	case route.Handler == nil:
		return newError(ErrInvalid, "the route of queue %q must have a Handler", route.Queue)
	case route.Weight < 0 || route.Weight > math.MaxInt32:
		return newError(ErrInvalid, "the Weight of queue %q is %d, but must be between 0 and %d", route.Queue, route.Weight, math.MaxInt32)
	case w.sources[route.Queue] != nil:
		return newError(ErrInvalid, "queue %q must have only one route", route.Queue)
	}
	w.sources[route.Queue] = &source{c: w.c, name: route.Queue, handler: w.wrap(route.Handler)}
	w.weights = append(w.weights, object{"queue": route.Queue, "weight": cmp.Or(route.Weight, 1)})
	return nil
}

func (src *source) setPolicy(stored wirePolicy) QueuePolicy {
	policy := stored.toPolicy()
	src.policy.Store(&policy)
	return policy
}

// claimJobs polls until ctx ends, or until an error that retrying does not fix.
func (w *worker) claimJobs(ctx context.Context) error {
	for failures := 0; w.slots.acquire(ctx) == nil && ctx.Err() == nil; {
		// Only this goroutine takes slots, so the free ones stay free.
		w.slots.release()
		queue, err := w.poll(ctx)
		if w.suspect != nil {
			await(ctx, w.suspect.settled)
			w.suspect = nil
		}
		switch kind := detailsOf(err).Kind; {
		case err == nil, ctx.Err() != nil:
			failures = 0
		case kind == ErrInvalid && w.hasJobOptions && strings.Contains(err.Error(), "unknown field"):
			// An older server has taken over the endpoint.
			w.hasJobOptions = false
		case kind == ErrDenied, kind == ErrInvalid, kind == ErrUnsupported:
			return err
		default:
			w.report(queue, err)
			sleep(ctx, backoff(failures))
			failures++
		}
	}
	return nil
}

// poll waits for jobs, claims them and starts their handlers. It returns the queue that it polled, or "".
func (w *worker) poll(ctx context.Context) (queue string, err error) {
	if len(w.sources) == 1 {
		_, err = w.claimFrom(ctx, w.sources[w.name], claimBatchMax, longPoll)
		return w.name, err
	}
	src, err := w.selectSource(ctx)
	if src == nil {
		return "", err
	}
	// One selection must not fill all slots. The cap is the same for every queue, because the selection is already weighted.
	claimed, err := w.claimFrom(ctx, src, min((w.concurrency-1)/4+1, claimBatchMax), 0)
	if w.misses++; claimed > 0 {
		w.misses = 0
	}
	// Other workers can win a race for the jobs. The pause keeps a series of such losses from becoming a busy loop.
	if w.misses > 1 {
		sleep(ctx, backoff(min(w.misses-2, 2)))
	}
	return src.name, err
}

// selectSource waits until one of the queues has a job. It returns nil if none has one in time.
func (w *worker) selectSource(ctx context.Context) (*source, error) {
	if err := w.c.requireJobOptions(ctx, "a worker with several queues"); err != nil {
		return nil, err
	}
	var response struct {
		Queue         string
		Policy        wirePolicy
		HasJobOptions bool `json:"has_job_options"`
	}
	body := object{"queues": w.weights, "wait_ms": millis(longPoll)}
	req := request{path: "/v1/queue/select", body: body, lane: laneLong, wait: longPoll, persistent: true}
	if _, err := w.c.t.call(ctx, req, &response); err != nil {
		return nil, err
	}
	w.hasJobOptions = response.HasJobOptions
	src := w.sources[response.Queue]
	if src != nil {
		src.setPolicy(response.Policy)
	}
	return src, nil
}

type pollResponse struct {
	Jobs          []wireJob
	Policy        wirePolicy
	HasJobOptions bool `json:"has_job_options"`
}

// claimFrom claims up to most jobs for the free slots, and starts their handlers.
func (w *worker) claimFrom(ctx context.Context, src *source, most int, wait time.Duration) (claimed int, err error) {
	s, err := w.c.session(ctx)
	if err != nil {
		return 0, err
	}
	defer s.beginPoll()()
	body := object{"queue": src.name, "session": s.id, "client_renews": true, "value": w.c.label, "most": 0}
	req := request{path: "/v1/queue/next", body: body}
	// A call claims nothing until the policy is known, because the limit on attempts depends on it.
	if src.policy.Load() != nil {
		body["most"], body["wait_ms"], body["attempts"] = min(most, cap(w.slots)-len(w.slots)), millis(wait), w.attemptLimit(src)
		req.id, req.lane, req.wait, req.persistent = newRequestID(), laneLong, wait, true
		if w.hasJobOptions {
			body["enforce_time_limit"], body["time_limit_ms"], body["isolate"] = true, min(millis(w.timeLimit), math.MaxUint32), true
		}
	}
	var response pollResponse
	if _, err = s.call(ctx, req, &response); err != nil {
		if !s.alive() {
			// The next poll opens a new session.
			return 0, nil
		}
		if req.id == "" || !detailsOf(err).inDoubt {
			return 0, err
		}
		// The poll may have claimed jobs, which would stay claimed for as long as the session lives.
		body["abandon"], req.wait, response = true, 0, pollResponse{}
		if failure := s.deliver(req, &response); failure != nil {
			w.report(src.name, fmt.Errorf("cannot abandon a poll: %w", failure))
			return 0, err
		}
	}
	policy := src.setPolicy(response.Policy)
	w.hasJobOptions = response.HasJobOptions
	for _, job := range response.Jobs {
		c := s.newClaim(context.WithoutCancel(ctx), claimID{src.name, job.ID, job.Token}, claimTerms{
			source: src, ownAttempts: job.MaxAttempts, hasJobOptions: response.HasJobOptions,
			timeLimit: cmp.Or(fromMillis(job.TimeLimit), w.timeLimit, policy.TimeLimit), serverEnforces: job.TimeLimit > 0,
		})
		if a := w.start(ctx, job, c); job.Isolated {
			w.suspect = a
		}
	}
	return len(response.Jobs), err
}

// attemptLimit returns the attempts field of a request, in which 0 selects the policy's limit.
func (w *worker) attemptLimit(src *source) int {
	if w.attempts == 0 && src.policy.Load().Attempts == 0 {
		return defaultAttempts
	}
	return w.attempts
}
