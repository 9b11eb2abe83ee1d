package baton

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// A hedge delay is random, so that the clients of a slow member do not all connect at once.
	hedgeDelayMin, hedgeJitter = time.Second, 500 * time.Millisecond
	// A call that has little time left hedges sooner, but not before shortestHedgeDelay.
	shortestHedgeDelay = 200 * time.Millisecond
	cleanupDelayMax    = 3 * time.Second
	// hedgeLifetime is the number of hedge delays after which a hedge is dropped.
	hedgeLifetime = 7
	// A body adds a second for each uploadRate bytes, because overlapping uploads starve each other.
	uploadRate = 64 << 10
)

// hedgeDelayOf returns how long an attempt of a call runs before the next one is sent too.
func (t *transport) hedgeDelayOf(ctx context.Context, req request) time.Duration {
	delay := cmp.Or(t.hedgeDelay, hedgeDelayMin+rand.N(hedgeJitter))
	delay += time.Duration(len(req.payload)/uploadRate) * time.Second
	if deadline, ok := ctx.Deadline(); ok {
		delay = min(delay, max(time.Until(deadline)/2, shortestHedgeDelay))
	}
	if !req.persistent {
		delay = min(delay, max(t.timeout/2, shortestHedgeDelay))
	}
	return min(delay, cmp.Or(req.hedgeDelayMax, delay))
}

// send makes an attempt at the current endpoint, and hedges it while it has no response. It returns
// the first final response, or else the failure of that first attempt. The attempt runs on the
// caller's goroutine, so a prompt response costs only a timer. An attempt at the leader's shortcut
// has a timeout instead of hedges.
func (t *transport) send(ctx, limit context.Context, req request) delivery {
	from, began := t.endpoints.current(), uptime()
	if req.isSessionStream {
		return t.attempt(ctx, limit, from, req)
	}
	if to := from.shortcutFor(req); to != nil {
		limit, cancel := context.WithTimeout(limit, req.hedgeDelay/shortcutsPerHedge)
		defer cancel()
		return t.attempt(ctx, limit, to, req)
	}
	limit, end := context.WithCancel(limit)
	defer end()
	initial := req
	initial.hedgeDelay = max(req.hedgeDelay, req.firstHedgeDelay)
	hedged := make(chan delivery, 1)
	timer := time.AfterFunc(req.wait+initial.hedgeDelay, func() {
		defer end()
		hedged <- t.hedge(ctx, limit, from, began, req)
	})
	first := t.attempt(ctx, limit, from, initial)
	first.overdue = !timer.Stop()
	if first.isFinal() || asksToStay(first.err) || req.mayMove(first) || from.active.Err() != nil {
		if end(); !first.overdue {
			return first
		}
	} else if !first.overdue {
		// The client stays where it is, so only hedges can reach the other endpoints.
		timer.Reset(0)
	}
	hedge := <-hedged
	if first.err != nil && hedge.isFinal() {
		return hedge.absorb(first)
	}
	return first.absorb(hedge)
}

// hedge sends attempts to the endpoints after from, until one has a final response or limit ends.
// began is the uptime at the call's first attempt, which went to from.
func (t *transport) hedge(ctx, limit context.Context, from *route, began time.Duration, req request) delivery {
	limit, end := context.WithCancel(limit)
	defer end()
	var running sync.WaitGroup
	var mu sync.Mutex
	result := delivery{err: errNoResponse}
	for step, delay, count := 1, req.hedgeDelay, len(t.endpoints.all); limit.Err() == nil; step++ {
		req, to := req.retried(), t.endpoints.after(from, step)
		if req.cleanup {
			delay = max(delay, min(2*delay, cleanupDelayMax))
		}
		open, drop := context.WithTimeout(limit, hedgeLifetime*(req.wait+delay))
		running.Go(func() {
			defer drop()
			defer t.endpoints.abandon(to)
			d := t.attempt(ctx, open, to, req)
			mu.Lock()
			defer mu.Unlock()
			if d.isFinal() && !result.isFinal() {
				if !req.cleanup && time.Duration(from.heard.Load()) < began {
					t.failOver(from, to, errNoResponse)
				}
				d, result = result, d
				end()
			} else if open.Err() == nil {
				t.endpoints.record(to, d.err)
			}
			result = result.absorb(d)
		})
		next := delay
		if left := req.sessionDeadline.remaining(); req.sessionDeadline != 0 && left > 0 {
			next = min(delay, max(left/time.Duration(count), shortestHedgeDelay))
		}
		// As in a failover, a failure leads on at once, with a backoff after each round.
		if failed := !sleep(open, req.wait+next); failed && step%count == 0 {
			sleep(limit, min(backoff(step/count), next/2))
		}
	}
	running.Wait()
	return result
}
