package baton

import (
	"context"
	"encoding/json"
	"io"
	"net"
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

func steadyRequest(path string) request {
	return request{path: path, body: object{}, attemptTimeout: 100 * time.Millisecond, persistent: true, steady: always}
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
	if sent, err := transport.call(ctx, steadyRequest("/v1/session/renew"), &response); err != nil || sent > response.Arrived {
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

func TestTheTimeoutRestartsOnAConnectionThatAnotherCallHasFreed(t *testing.T) {
	const timeout = 2 * time.Second
	var arrivals atomic.Int32
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, r *http.Request, _ string) {
		arrivals.Add(1)
		sleep(r.Context(), timeout*3/5)
		_, _ = io.WriteString(w, "{}")
	})
	pool := transport.endpoints.current().pools[laneShort]
	dial := pool.DialContext
	pool.DialContext = func(dialing context.Context, network, address string) (net.Conn, error) {
		if arrivals.Load() > 0 {
			<-ctx.Done()
		}
		return dial(dialing, network, address)
	}
	req := request{path: "/v1/a", body: object{}, attemptTimeout: timeout}
	go func() { _, _ = transport.call(ctx, req, nil) }()
	for arrivals.Load() == 0 && sleep(ctx, time.Millisecond) {
	}
	if d := transport.send(ctx, ctx, req, nil, timeout, (*exchange).readAll); d.err != nil {
		t.Fatal(d.err)
	}
}

func TestUnansweredAttemptsAreDroppedInTheEnd(t *testing.T) {
	var dropped atomic.Bool
	ctx, transport := mockTransport(t, Options{}, func(w http.ResponseWriter, r *http.Request, _ string) {
		if dropped.Load() {
			_, _ = io.WriteString(w, "{}")
			return
		}
		<-r.Context().Done()
		dropped.Store(true)
	})
	if _, err := transport.call(ctx, steadyRequest("/v1/session/release"), nil); err != nil {
		t.Fatal(err)
	}
}

// firstResult makes concurrent steady calls with the IDs 0 to n-1, and returns the first result.
func firstResult(ctx context.Context, transport *transport, path string, n int) error {
	results := make(chan error, n)
	for id := range n {
		req := steadyRequest(path)
		req.body["id"] = id
		go func() {
			_, err := transport.call(ctx, req, nil)
			results <- err
		}()
	}
	return <-results
}

func TestAnOverdueAttemptFreesItsSlot(t *testing.T) {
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
	if err := firstResult(ctx, transport, "/v1/session/release", len(attempts)); err != nil {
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
	if _, err := transport.call(ctx, steadyRequest("/v1/session/release"), nil); err != nil {
		t.Fatal(err)
	}
}
