package baton

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// mockTransport returns a transport to a mock, and a context that bounds the test.
func mockTransport(t *testing.T, o Options, handle func(w http.ResponseWriter, r *http.Request, body string)) (context.Context, *transport) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A handler notices a closed connection only after it has read the body.
		body, _ := io.ReadAll(r.Body)
		handle(w, r, string(body))
	}))
	t.Cleanup(server.Close)
	o.Endpoints, o.IgnoreEnvironment = []string{server.URL}, true
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	c.SkipFloorCheck()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(func() {
		cancel()
		_ = c.Close()
	})
	return ctx, c.t
}

func eagerRequest(path string) request {
	return request{path: path, body: object{}, hedgeDelayMax: 100 * time.Millisecond, persistent: true}
}

// awaitCount reports whether the counter reaches n before the request ends.
func awaitCount(r *http.Request, counter *atomic.Int32, n int32) bool {
	for counter.Load() < n && sleep(r.Context(), time.Millisecond) {
	}
	return r.Context().Err() == nil
}

func TestALateResponseCountsFromWhenItsOwnAttemptWasSent(t *testing.T) {
	var arrivals atomic.Int32
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, r *http.Request, _ string) {
		arrived := now()
		if awaitCount(r, &arrivals, arrivals.Add(1)+1) {
			body, _ := encode(object{"arrived": int64(arrived)})
			_, _ = w.Write(body)
		}
	})
	var response struct{ Arrived instant }
	if sent, err := transport.call(ctx, eagerRequest("/v1/session/renew"), &response); err != nil || sent > response.Arrived {
		t.Fatalf("got %d, %v, but the request arrived at %d", sent, err, response.Arrived)
	}
}

func TestARenewalCountsFromTheEndOfItsHandshake(t *testing.T) {
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, _ *http.Request, _ string) {
		_, _ = io.WriteString(w, "{}")
	})
	var connected instant
	req := request{path: "/v1/session/renew", body: object{}, onConnect: func() { connected = now() }}
	if sent, err := transport.call(ctx, req, nil); err != nil || sent < connected {
		t.Fatalf("got %d, %v, but the handshake ended at %d", sent, err, connected)
	}
}

func TestUnansweredHedgesAreDroppedButNotTheFirstAttempt(t *testing.T) {
	var dropped atomic.Int32
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, r *http.Request, body string) {
		if body != "{}" {
			<-r.Context().Done()
			dropped.Add(1)
		} else if awaitCount(r, &dropped, 2) {
			_, _ = io.WriteString(w, "{}")
		}
	})
	req := eagerRequest("/v1/a")
	req.refresh = func(r *request) { r.body = object{"hedge": true} }
	if _, err := transport.call(ctx, req, nil); err != nil {
		t.Fatal(err)
	}
}

// firstResult makes concurrent calls with the IDs 0 to n-1, and returns the first result.
func firstResult(ctx context.Context, transport *transport, path string, n int) error {
	results := make(chan error, n)
	for id := range n {
		req := eagerRequest(path)
		req.body["id"] = id
		go func() {
			_, err := transport.call(ctx, req, nil)
			results <- err
		}()
	}
	return <-results
}

func TestAHedgeNeedsNoSlot(t *testing.T) {
	var open atomic.Int32
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, r *http.Request, _ string) {
		open.Add(1)
		defer open.Add(-1)
		if awaitCount(r, &open, 2*shortCallsMax) {
			_, _ = io.WriteString(w, "{}")
		}
	})
	if err := firstResult(ctx, transport, "/v1/shards/release", 2*shortCallsMax); err != nil {
		t.Fatal(err)
	}
}

func TestABatchEndsOnceAllOfItsCallsHaveGivenUp(t *testing.T) {
	arrived := make(chan struct{}, 1)
	ctx, transport := mockTransport(t, Options{}, func(_ http.ResponseWriter, r *http.Request, _ string) {
		if strings.HasSuffix(r.URL.Path, "/batch") {
			notify(arrived)
		}
		<-r.Context().Done()
	})
	calls, giveUp := context.WithCancel(ctx)
	go firstResult(calls, transport, "/v1/counter", 16)
	await(ctx, arrived)
	giveUp()
	for range shortCallsMax {
		if err := transport.shortCalls.acquire(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

func TestALateResponseToABatchCounts(t *testing.T) {
	var attempts [16]atomic.Int32
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, r *http.Request, body string) {
		var batch struct {
			Calls []struct{ Request struct{ ID int } }
		}
		if _ = json.Unmarshal([]byte(body), &batch); len(batch.Calls) == 0 {
			<-r.Context().Done()
			return
		}
		var latest *atomic.Int32
		var count int32
		for _, call := range batch.Calls {
			latest = &attempts[call.Request.ID]
			count = latest.Add(1)
		}
		if awaitCount(r, latest, count+1) {
			results, _ := encode(object{"results": slices.Repeat([]object{{"result": object{}}}, len(batch.Calls))})
			_, _ = w.Write(results)
		}
	})
	if err := firstResult(ctx, transport, "/v1/counter", len(attempts)); err != nil {
		t.Fatal(err)
	}
}

func TestALateRejectionOfTheTokenLeadsToALogin(t *testing.T) {
	var arrivals, logins atomic.Int32
	ctx, transport := mockTransport(t, Options{User: "u", Password: "p"}, func(w http.ResponseWriter, r *http.Request, _ string) {
		switch {
		case r.URL.Path == "/v3/auth/authenticate":
			_, _ = io.WriteString(w, `{"token": "`+strings.Repeat("t", int(logins.Add(1)))+`"}`)
		case r.Header.Get("Authorization") != "t":
			_, _ = io.WriteString(w, "{}")
		case awaitCount(r, &arrivals, arrivals.Add(1)+1):
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = io.WriteString(w, `{"code": 16, "message": "invalid auth token", "reason": "UNAUTHENTICATED"}`)
		}
	})
	if _, err := transport.call(ctx, eagerRequest("/v1/session/release"), nil); err != nil {
		t.Fatal(err)
	}
}

// knowAddresses gives the only endpoint these addresses, and a lookup that never ends.
func knowAddresses(transport *transport, addresses ...string) {
	r := transport.endpoints.all[0].resolver
	r.addresses, r.lookup = addresses, make(chan struct{})
}

func TestHedgesReachEveryKnownAddressWhileDNSHangs(t *testing.T) {
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, _ *http.Request, _ string) {
		_, _ = io.WriteString(w, "{}")
	})
	var addresses []string
	for range 2 {
		hung := httptest.NewUnstartedServer(nil)
		defer hung.Close()
		addresses = append(addresses, hung.Listener.Addr().String())
	}
	serving := strings.TrimPrefix(transport.endpoints.current().url, "http://")
	knowAddresses(transport, append(addresses, serving)...)
	_, err := transport.call(ctx, eagerRequest("/v1/a"), nil)
	if got := transport.endpoints.current().dialer.address(); err != nil || got != serving {
		t.Fatalf("got %v, and the client is at %s instead of %s", err, got, serving)
	}
}

func TestAFailedLookupKeepsTheKnownAddresses(t *testing.T) {
	r := &resolver{addresses: []string{"a:1"}, lookup: make(chan struct{})}
	if r.store(nil, io.EOF); r.after("", 0) != "a:1" {
		t.Fatalf("the addresses are %q", r.addresses)
	}
}

func TestOnlyASessionThatWaitsForNothingPostponesItsFirstHedge(t *testing.T) {
	for _, test := range []struct {
		waiters     int64
		polls       int32
		least, most time.Duration
	}{{0, 0, 50 * time.Minute, 54 * time.Minute}, {1, 0, 0, 0}, {0, 1, 0, 0}} {
		s := &session{t: &transport{}, ttl: time.Hour, deadline: now().add(time.Hour)}
		s.waiters.Store(test.waiters)
		s.t.polls.Store(test.polls)
		var req request
		if s.describeRenewal(&req); req.firstHedgeDelay < test.least || req.firstHedgeDelay > test.most {
			t.Errorf("%+v: the delay is %v", test, req.firstHedgeDelay)
		}
	}
}

func TestAShortTTLLeavesASecondForTheFirstHedge(t *testing.T) {
	s := &session{t: &transport{}, ttl: time.Second, deadline: now().add(time.Second)}
	var req request
	if s.describeRenewal(&req); req.firstHedgeDelay != 0 {
		t.Errorf("the delay is %v", req.firstHedgeDelay)
	}
}

func TestASlowRenewalDelaysTheStreamByAtMostOneTTL(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{time.Second: 20 * time.Second, time.Minute: time.Minute} {
		s := &session{ttl: time.Minute}
		if s.renewalTime.Store(int64(took)); s.reopenDelay() != want {
			t.Errorf("after a renewal of %v, the delay is %v, want %v", took, s.reopenDelay(), want)
		}
	}
}

func TestALargeBodyLengthensTheHedgeDelayUpToHalfOfTheTimeout(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{time.Hour: 17 * time.Second, 10 * time.Second: 5 * time.Second} {
		tr := &transport{hedgeDelay: time.Second, timeout: timeout}
		if got := tr.hedgeDelayOf(t.Context(), request{payload: make([]byte, 1<<20)}); got != want {
			t.Errorf("timeout %v: the delay is %v, want %v", timeout, got, want)
		}
	}
}
