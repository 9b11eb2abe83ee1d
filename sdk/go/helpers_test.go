package baton_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/batontest"
	"baton.example/baton/internal/fixture"
)

// patience is how long a test waits for an event that must happen.
const patience = time.Minute

// shortTTL lets a test outwait a session, and leaves room for renewals on a busy machine.
const shortTTL = 3 * time.Second

func init() { slog.SetDefault(slog.New(slog.DiscardHandler)) }

// start runs a server for a parallel test.
func start(t *testing.T, arguments ...string) (context.Context, *batontest.Server) {
	t.Helper()
	t.Parallel()
	return testContext(t), batontest.Start(t, arguments...)
}

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	t.Cleanup(cancel)
	return ctx
}

func newClient(t *testing.T, options baton.Options) *baton.Client {
	t.Helper()
	options.IgnoreEnvironment, options.EndpointOrder = true, baton.OrderListed
	c := must(baton.New(options))(t)
	t.Cleanup(func() {
		fixture.ForgetBareHolds(c)
		_ = c.Close()
	})
	return c
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		ok(t, err)
		return value
	}
}

func errorOf[T any](_ T, err error) error { return err }

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("unexpected error: %v", err)
	}
}

func is(t *testing.T, err, kind error) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("got error %v, want %v", err, kind)
	}
}

func details(t *testing.T, err error) *baton.Error {
	t.Helper()
	e, found := errors.AsType[*baton.Error](err)
	if !found {
		t.Fatalf("got error %v, want a *baton.Error", err)
	}
	return e
}

func isLost(t *testing.T, err error, code baton.LossCode) {
	t.Helper()
	is(t, err, baton.ErrLost)
	equal(t, details(t, err).Code, code)
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func contains(t *testing.T, text, part string) {
	t.Helper()
	if !strings.Contains(text, part) {
		t.Fatalf("%q does not contain %q", text, part)
	}
}

func receive[T any](t *testing.T, channel <-chan T) T {
	t.Helper()
	select {
	case value := <-channel:
		return value
	case <-time.After(patience):
		t.Fatal("timed out waiting for an event")
		panic("unreachable")
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func async(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

// pull returns a function that reads the next item of a sequence.
func pull[T any](t *testing.T, sequence iter.Seq2[T, error]) func() T {
	next, stop := iter.Pull2(sequence)
	t.Cleanup(stop)
	return func() T {
		t.Helper()
		item, err, more := next()
		ok(t, err)
		equal(t, more, true)
		return item
	}
}

// logLines receives each log record as a line of text.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	select {
	case l <- string(line):
	default:
	}
	return len(line), nil
}

func newLog() (logLines, *slog.Logger) {
	lines := make(logLines, 100)
	return lines, slog.New(slog.NewTextHandler(lines, nil))
}

func nothing(context.Context, *baton.Hold) error { return nil }

// post calls an RPC that the SDK does not wrap.
func post(t *testing.T, s *batontest.Server, path, body string, out any) {
	t.Helper()
	request := httptest.NewRequest(http.MethodPost, s.Endpoint+path, strings.NewReader(body))
	response := must((&http.Transport{DisableKeepAlives: true}).RoundTrip(request))(t)
	defer response.Body.Close()
	text := must(io.ReadAll(response.Body))(t)
	if response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", path, text)
	}
	if out != nil {
		ok(t, json.Unmarshal(text, out))
	}
}

type place struct{ Session, Value string }

// line returns the holders and waiters of a lock.
func line(t *testing.T, s *batontest.Server, lock string) []place {
	t.Helper()
	var response struct{ Places []place }
	post(t, s, "/v1/line", `{"lock": "`+lock+`"}`, &response)
	return response.Places
}

func awaitLine(t *testing.T, s *batontest.Server, lock string, length int) {
	t.Helper()
	eventually(t, "the wait queue has the expected length", func() bool { return len(line(t, s, lock)) == length })
}

func revokeSession(t *testing.T, s *batontest.Server, session string) {
	t.Helper()
	post(t, s, "/v1/session/close", `{"session": "`+session+`"}`, nil)
}

// A fault handles a request in a proxy. It can call forward to pass the request on.
type fault func(w http.ResponseWriter, r *http.Request, forward http.Handler)

// proxy forwards requests to a server, and injects faults.
type proxy struct {
	*httptest.Server
	upstream    *http.Transport
	connections atomic.Int32

	mu     sync.Mutex
	faults map[string]fault
	calls  map[string]int
}

func newProxy(t *testing.T, s *batontest.Server) *proxy {
	upstream := &http.Transport{}
	forward := httputil.NewSingleHostReverseProxy(must(url.Parse(s.Endpoint))(t))
	forward.Transport, forward.ErrorLog = upstream, log.New(io.Discard, "", 0)
	p := &proxy{upstream: upstream, faults: map[string]fault{}, calls: map[string]int{}}
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A handler notices a closed connection only after it has read the body.
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		p.mu.Lock()
		p.calls[r.URL.Path]++
		inject := p.faults[r.URL.Path]
		if inject == nil {
			inject = p.faults[strings.TrimSuffix(r.URL.Path, "/batch")]
		}
		p.mu.Unlock()
		if inject == nil {
			inject = pass
		}
		inject(w, r, forward)
	}))
	p.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		p.connections.Add(map[http.ConnState]int32{http.StateNew: 1, http.StateClosed: -1}[state])
	}
	p.Start()
	t.Cleanup(func() {
		p.CloseClientConnections()
		p.Close()
		upstream.CloseIdleConnections()
	})
	return p
}

func (p *proxy) client(t *testing.T, options baton.Options) *baton.Client {
	options.Endpoints = []string{p.URL}
	return newClient(t, options)
}

func (p *proxy) set(path string, f fault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults[path] = f
}

// once injects a fault into the next request only.
func (p *proxy) once(path string, f fault) {
	p.set(path, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		p.set(path, nil)
		f(w, r, forward)
	})
}

func (p *proxy) count(path string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.calls[path]
}

// paths returns the paths that have been requested, in order of name.
func (p *proxy) paths() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.calls))
}

func bodyContains(r *http.Request, part string) bool {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, []byte(part))
}

func pass(w http.ResponseWriter, r *http.Request, forward http.Handler) { forward.ServeHTTP(w, r) }

func hang(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() }

func badGateway(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
	http.Error(w, "<html>Bad Gateway</html>", http.StatusBadGateway)
}

func loseResponse(_ http.ResponseWriter, r *http.Request, forward http.Handler) {
	forward.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

// mock returns the URL of a server that is not Baton.
func mock(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL
}

// mockMember is like mock, but passes the client's check of the floor.
func mockMember(t *testing.T, handler http.HandlerFunc) string {
	routes := memberRoutes()
	routes.Handle("/", handler)
	return mock(t, routes.ServeHTTP)
}

func memberRoutes() *http.ServeMux {
	routes := http.NewServeMux()
	routes.Handle(capabilitiesPath, respond(200, `{"version": "0.2.0", "feature_level": 22}`))
	return routes
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

// silentEndpoint accepts connections and never responds, like a stopped process.
func silentEndpoint(t *testing.T) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { listener.Close() })
	return listener.Addr().String()
}

// refusingEndpoint refuses connections. The port stays bound by one end of a connection, so no other server can get it.
func refusingEndpoint(t *testing.T) string {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	connection := must(dialer.Dial("tcp", silentEndpoint(t)))(t)
	t.Cleanup(func() { connection.Close() })
	return connection.LocalAddr().String()
}
