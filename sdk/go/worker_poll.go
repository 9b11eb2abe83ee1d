package baton

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

const claimBatchMax = 60

// source is one queue of a worker.
type source struct {
	c       *Client
	name    string
	handler Handler // includes the middleware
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

// claimJobs polls until ctx ends, or until an error that retrying does not fix.
func (w *worker) claimJobs(ctx context.Context) error {
	defer w.outbox.close()
	for failures := 0; w.awaitSlot(ctx); {
		queue, err := w.poll(ctx)
		if err != nil || w.suspect != nil {
			w.outbox.close()
		}
		if w.suspect != nil {
			w.suspect.waitOutIsolation(ctx)
			w.suspect = nil
		}
		switch kind := detailsOf(err).Kind; {
		case err == nil, ctx.Err() != nil:
			failures = 0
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

// freeSlots does not fall until claimJobs starts a job.
func (w *worker) freeSlots() int { return w.concurrency - int(w.reserved.Load()) }

// awaitSlot waits until a slot is free, or an acknowledgement in the outbox can free one. It reports false if ctx ends.
func (w *worker) awaitSlot(ctx context.Context) bool {
	for w.freeSlots() == 0 && w.outbox.isEmpty() && await(ctx, w.wake) {
	}
	return ctx.Err() == nil
}

// poll waits for jobs, claims them and starts their handlers. It returns the queue that it polled, or "".
func (w *worker) poll(ctx context.Context) (queue string, err error) {
	if len(w.sources) == 1 {
		return w.name, w.pollOnly(ctx, w.sources[w.name])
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

// pollOnly polls the queue of a worker that has no other.
func (w *worker) pollOnly(ctx context.Context, src *source) (err error) {
	defer time.AfterFunc(outboxDelayMax, w.outbox.close).Stop()
	switch held := w.outbox.take(); {
	case len(held) > 0:
		w.acknowledgeAndClaim(ctx, src, held)
	case w.freeSlots() == 0:
		// The timer of the previous poll has just emptied the outbox.
	case w.hasBacklog:
		_, err = w.claimFrom(ctx, src, claimBatchMax, 0)
	default:
		w.outbox.close()
		_, err = w.claimFrom(ctx, src, claimBatchMax, longPoll)
	}
	return err
}

// selectSource waits until one of the queues has a job. It returns nil if none has one in time.
func (w *worker) selectSource(ctx context.Context) (*source, error) {
	var response struct{ Queue string }
	body := object{"queues": w.weights, "wait_ms": millis(longPoll)}
	req := request{path: "/v1/queue/select", body: body, lane: laneLong, wait: longPoll, persistent: true}
	if _, err := w.c.t.call(ctx, req, &response); err != nil {
		return nil, err
	}
	return w.sources[response.Queue], nil
}

type pollResponse struct {
	Jobs []wireJob
	Lost []string
}

// claimFrom claims up to most jobs for the free slots, and starts their handlers.
func (w *worker) claimFrom(ctx context.Context, src *source, most int, wait time.Duration) (claimed int, err error) {
	s, err := w.c.session(ctx)
	if err != nil {
		return 0, err
	}
	defer s.beginPoll()()
	most = min(most, w.freeSlots())
	req := w.claimRequest(s, src, most, wait)
	var response pollResponse
	if _, err = s.call(ctx, req, &response); err != nil {
		if !s.alive() {
			// The next poll opens a new session.
			return 0, nil
		}
		if !detailsOf(err).inDoubt {
			return 0, err
		}
		// The poll may have claimed jobs, which would stay claimed for as long as the session lives.
		req.body["abandon"], req.wait, response = true, 0, pollResponse{}
		if failure := s.deliver(s.currentPeriod(), req, &response); failure != nil {
			w.report(src.name, fmt.Errorf("cannot abandon a poll: %w", failure))
			return 0, err
		}
	}
	w.startJobs(ctx, s, src, most, response)
	return len(response.Jobs), err
}

// acknowledgeAndClaim acknowledges jobs and claims new ones in one call, without waiting. If the server refuses the call, the
// acknowledgements and the next claim are sent separately, and each reports its own error.
func (w *worker) acknowledgeAndClaim(stopping context.Context, src *source, held []heldAcknowledgement) {
	var response pollResponse
	result := errSendSeparately
	// The results come last, so that a lost session is not closed before the new jobs have been returned.
	defer func() {
		for _, each := range held {
			if slices.Contains(response.Lost, each.id.ID) {
				each.result <- errSendSeparately
			} else {
				each.result <- result
			}
		}
	}()
	s := held[0].s
	if !s.alive() {
		return
	}
	defer s.beginPoll()()
	most, done := min(w.freeSlots()+len(held), claimBatchMax), make([]object, len(held))
	for i, each := range held {
		done[i] = object{"id": each.id.ID, "fencing_token": each.id.Token}
	}
	req := w.claimRequest(s, src, most, 0)
	req.body["acknowledge"], req.optional = done, true
	// A stop does not cancel the call, because its response is the only record of what it has acknowledged and claimed.
	ctx, cancel := w.deliveryContext(context.Background())
	defer cancel()
	if _, err := s.t.call(ctx, req, &response); err != nil {
		if ctx.Err() != nil {
			result = unconfirmedError(req, err)
		}
		w.outbox.close()
		return
	}
	for _, each := range held {
		each.endReservation()
	}
	result = nil
	w.startJobs(stopping, s, src, most, response)
}

func (w *worker) claimRequest(s *session, src *source, most int, wait time.Duration) request {
	body := object{
		"queue": src.name, "session": s.id, "client_renews": true, "value": w.c.label,
		"most": most, "wait_ms": millis(wait), "attempts": w.attempts, "isolate": true,
		"enforce_time_limit": true, "time_limit_ms": min(millis(w.timeLimit), math.MaxUint32),
	}
	return request{
		path: "/v1/queue/next", body: body, id: newRequestID(), lane: laneLong, wait: wait, persistent: true,
	}
}

// startJobs applies the response to a claim of up to most jobs.
func (w *worker) startJobs(ctx context.Context, s *session, src *source, most int, response pollResponse) {
	w.hasBacklog = len(response.Jobs) == most
	if len(w.sources) == 1 {
		w.outbox.open()
	}
	for _, job := range response.Jobs {
		c := s.newClaim(context.WithoutCancel(ctx), claimID{src.name, job.ID, job.Token}, claimTerms{
			source: src, maxAttempts: job.MaxAttempts, timeLimit: fromMillis(job.TimeLimit),
		})
		if a := w.start(ctx, job, c); job.Isolated {
			w.suspect = a
		}
	}
}
