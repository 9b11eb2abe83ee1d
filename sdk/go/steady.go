package baton

import (
	"context"
	"errors"
	"time"
)

// openAttemptsMax limits the attempts that a steady call has in flight.
const openAttemptsMax = 8

// errOverdue is the timeout of an attempt that stays open. Unlike errNoResponse, it does not make
// the next attempts longer.
var errOverdue = errors.New(errNoResponse.Error())

// always is the request.steady of a call that is steady from its first attempt.
func always() bool { return true }

// becomeSteady leaves the call's further attempts open after their timeouts. Growing timeouts also
// suit a slow cluster, but would notice the end of an outage late. The returned child of limit ends
// once r.late is set.
func (r *retrier) becomeSteady(limit context.Context) context.Context {
	limit, end := context.WithCancel(limit)
	r.timeouts = 0
	r.req.onLate = func(d delivery) {
		needsLogin := reasonOf(d.err) == reasonUnauthenticated && r.auth.discard(r.req.path, d.token)
		if isFinal(d.err) && !needsLogin && !d.unbatched {
			r.late.CompareAndSwap(nil, &d)
			end()
		}
	}
	return limit
}

// leaveOpen returns the result of complete, or passes it to onLate if the exchange times out first.
func (x *exchange) leaveOpen(complete func() delivery, onLate func(delivery)) delivery {
	done := make(chan delivery, 1)
	go func() { done <- complete() }()
	select {
	case d := <-done:
		return d
	case <-x.overdue:
	}
	go func() {
		// Attempts become overdue at least one timeout apart, so this drops the oldest in time.
		defer time.AfterFunc((openAttemptsMax-1)*x.timeout, x.cleanup).Stop()
		onLate(<-done)
	}()
	return delivery{route: x.route, address: x.peer(), sends: 1, err: errOverdue}
}
