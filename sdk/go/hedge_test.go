package baton_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"baton.example/baton"
)

func neverRespond(w http.ResponseWriter, r *http.Request) {
	// A handler notices a closed connection only after it has read the body.
	bodyContains(r, "")
	hang(w, r, nil)
}

// clientOf returns a client that only a missing response can move.
func clientOf(t *testing.T, endpoints ...string) *baton.Client {
	options := unhurried
	options.Endpoints = endpoints
	c := newClient(t, options)
	c.SkipFloorCheck()
	return c
}

func TestASlowMemberKeepsItsClientAndItsConnection(t *testing.T) {
	t.Parallel()
	hedged, markHedged := context.WithCancel(t.Context())
	defer markHedged()
	var peer atomic.Value
	slow := mock(t, func(w http.ResponseWriter, r *http.Request) {
		if peer.CompareAndSwap(nil, r.RemoteAddr); peer.Load() != r.RemoteAddr {
			neverRespond(w, r)
			return
		}
		<-hedged.Done()
		respond(200, `{"value": "1"}`)(w, r)
	})
	c := clientOf(t, slow, mock(t, func(w http.ResponseWriter, r *http.Request) {
		if peer.Load() != nil {
			markHedged()
		}
		neverRespond(w, r)
	}))
	for range 2 {
		equal(t, must(c.Counter("c").Get(testContext(t)))(t), 1)
	}
	equal(t, c.Endpoint(), slow)
}

func TestAHedgePassesAFailedEndpointAndMovesTheClientFromAHungOne(t *testing.T) {
	t.Parallel()
	serving := mock(t, respond(200, `{"value": "1"}`))
	c := clientOf(t, silentEndpoint(t), refusingEndpoint(t), serving)
	equal(t, must(c.Counter("c").Get(testContext(t)))(t), 1)
	equal(t, c.Endpoint(), serving)
}

func TestAHedgeThatWinsDoesNotMoveTheClientFromAMemberThatResponds(t *testing.T) {
	t.Parallel()
	ctx, hedged, served := testContext(t), make(chan struct{}, 100), make(chan struct{})
	first := mock(t, func(w http.ResponseWriter, r *http.Request) {
		if bodyContains(r, "stuck") {
			neverRespond(w, r)
		}
		respond(200, `{"value": "1"}`)(w, r)
	})
	c := clientOf(t, first, mock(t, func(w http.ResponseWriter, r *http.Request) {
		if !bodyContains(r, "stuck") {
			neverRespond(w, r)
		}
		hedged <- struct{}{}
		select {
		case <-served:
			respond(200, `{"value": "2"}`)(w, r)
		case <-r.Context().Done():
		}
	}))
	stuck := async(func() error { return errorOf(c.Counter("stuck").Get(ctx)) })
	receive(t, hedged)
	must(c.Counter("prompt").Get(ctx))(t)
	close(served)
	ok(t, receive(t, stuck))
	equal(t, c.Endpoint(), first)
}

func TestAWriteWhoseHedgeIsDeniedHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{}, 100)
	hung := mock(t, func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		neverRespond(w, r)
	})
	denying := mock(t, func(w http.ResponseWriter, r *http.Request) {
		if len(arrived) == 0 {
			neverRespond(w, r)
		}
		respond(403, `{"code": 7, "message": "denied", "reason": "PERMISSION_DENIED"}`)(w, r)
	})
	is(t, errorOf(clientOf(t, hung, denying).Put(testContext(t), "k", nil)), baton.ErrOutcomeUnknown)
}

func TestAHedgeDoesNotWaitForAHungLogin(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.once("/v3/auth/authenticate", hang)
	must(p.client(t, baton.Options{User: "root:s3cret", Timeout: patience}).Put(ctx, "k", nil))(t)
}

func TestOnlyAReleaseThatACallerWaitsForMovesTheClient(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/release", badGateway)
	c := clientOf(t, p.URL, s.Endpoint).Patient()
	ok(t, c.WithLock(ctx, "a", nothing, baton.BackgroundRelease()))
	awaitLine(t, s, "a", 0)
	equal(t, c.Endpoint(), p.URL)

	// The release of another session cannot join the call that may still be in flight.
	c = clientOf(t, p.URL, s.Endpoint).Patient()
	ok(t, c.WithLock(ctx, "a", nothing))
	equal(t, c.Endpoint(), s.Endpoint)
}

func TestAProxyThatRefusesTheSessionsStreamDoesNotMoveTheClient(t *testing.T) {
	ctx, s := start(t)
	must(s.Client.Lock(ctx, "a"))(t)
	p := newProxy(t, s)
	p.set("/v1/session/watch", badGateway)
	c := clientOf(t, p.URL, s.Endpoint).Patient()
	go c.Lock(ctx, "a")
	eventually(t, "the stream is retried", func() bool { return p.count("/v1/session/watch") > 2 })
	equal(t, c.Endpoint(), p.URL)
}
