package baton_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/batontest"
)

func TestCallsFailOverFromEveryKindOfBadEndpoint(t *testing.T) {
	ctx, s := start(t)
	redirected := mock(t, func(http.ResponseWriter, *http.Request) { t.Error("the client followed a redirect") })
	endpoints := map[string]string{"refusing": refusingEndpoint(t), "silent": silentEndpoint(t)}
	for name, handler := range map[string]http.HandlerFunc{
		"proxy error": respond(502, "<html>Bad Gateway</html>"),
		"proxy JSON":  respond(503, `{"code": 503, "message": "no upstream"}`),
		"not JSON":    respond(200, "<html>Welcome</html>"),
		"no leader":   respond(503, `{"code": 14, "message": "no leader", "reason": "UNAVAILABLE"}`),
		"no reason":   respond(404, `{"code": 5, "message": "Not Found"}`),
		"new reason":  respond(500, `{"code": 13, "message": "?", "reason": "SOMETHING_NEW"}`),
		"redirect":    http.RedirectHandler(redirected, http.StatusTemporaryRedirect).ServeHTTP,
	} {
		endpoints[name], endpoints[name+" after the check"] = mock(t, handler), mockMember(t, handler)
	}
	for name, bad := range endpoints {
		t.Run(name, func(t *testing.T) {
			c := newClient(t, baton.Options{Endpoints: []string{bad, s.Endpoint}})
			equal(t, must(c.Counter(name).Add(ctx, 1))(t), 1)
		})
	}
}

func TestCallsWithShortDeadlinesLeaveASilentEndpoint(t *testing.T) {
	ctx, s := start(t)
	c := newClient(t, baton.Options{Endpoints: []string{silentEndpoint(t), s.Endpoint}})
	eventually(t, "a call succeeds", func() bool {
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return errorOf(c.Counter("c").Get(short)) == nil
	})
}

func TestASlowResponseCounts(t *testing.T) {
	t.Parallel()
	slow := mockMember(t, func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(2 * time.Second)
		respond(200, `{"value": "7"}`)(w, r)
	})
	c := newClient(t, baton.Options{Endpoints: []string{slow}, Timeout: patience})
	equal(t, must(c.Counter("c").Get(t.Context()))(t), 7)
}

func TestUnavailableNamesEachEndpoint(t *testing.T) {
	t.Parallel()
	endpoints := []string{refusingEndpoint(t), refusingEndpoint(t)}
	c := newClient(t, baton.Options{Endpoints: endpoints, Timeout: time.Second})
	ctx := t.Context()
	for _, err := range []error{errorOf(c.Lock(ctx, "a")), errorOf(c.Put(ctx, "k", nil)), c.Barrier("b").Wait(ctx)} {
		is(t, err, baton.ErrUnavailable)
		for _, endpoint := range endpoints {
			contains(t, err.Error(), endpoint+": dial tcp")
		}
	}
}

func TestOnlyAnUnansweredWriteHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	c := newClient(t, baton.Options{Endpoints: []string{silentEndpoint(t)}, Timeout: time.Second})
	is(t, errorOf(c.Put(t.Context(), "k", nil)), baton.ErrOutcomeUnknown)
	is(t, errorOf(c.Get(t.Context(), "k")), baton.ErrUnavailable)
}

func TestACancelledWriteReportsTheCancellationAndTheDoubt(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	endpoint := mock(t, func(http.ResponseWriter, *http.Request) {
		cancel()
		<-t.Context().Done()
	})
	err := errorOf(newClient(t, baton.Options{Endpoints: []string{endpoint}}).Put(ctx, "k", nil))
	is(t, err, baton.ErrOutcomeUnknown)
	is(t, err, context.Canceled)
}

func TestAWriteWhoseResponseIsLostTakesEffectOnce(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{})
	p.once("/v1/counter", loseResponse)
	equal(t, must(c.Counter("c").Add(ctx, 5))(t), 5)
	p.once("/v3/kv/txn", loseResponse)
	equal(t, must(c.CompareAndSwap(ctx, "k", 0, nil))(t), true)
}

func TestAServerWithoutTheRouteIsUnsupported(t *testing.T) {
	t.Parallel()
	c := newClient(t, baton.Options{Endpoints: []string{mock(t, http.NotFound)}})
	err := errorOf(c.Lock(t.Context(), "a"))
	is(t, err, baton.ErrUnsupported)
	contains(t, err.Error(), capabilitiesPath)
}

// inTurn responds with each handler once, and then repeats the last.
func inTurn(handlers ...http.HandlerFunc) http.HandlerFunc {
	var calls atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) { handlers[min(int(calls.Add(1)), len(handlers))-1](w, r) }
}

func TestAProxys404IsRetriedOnceTheClusterHasServedACall(t *testing.T) {
	t.Parallel()
	seven := respond(200, `{"value": "7"}`)
	counter := newClient(t, baton.Options{Endpoints: []string{mockMember(t, inTurn(seven, http.NotFound, seven))}}).Counter("c")
	equal(t, must(counter.Get(t.Context()))(t), 7)
	equal(t, must(counter.Get(t.Context()))(t), 7)
}

func TestAForeignEndpointDoesNotEndACallWhileAnotherIsDown(t *testing.T) {
	t.Parallel()
	foreign := mock(t, http.NotFound)
	restarting := mockMember(t, inTurn(respond(502, "<html>Bad Gateway</html>"), respond(200, `{"value": "7"}`)))
	c := newClient(t, baton.Options{Endpoints: []string{foreign, restarting}})
	equal(t, must(c.Counter("c").Get(t.Context()))(t), 7)
}

func TestAnEmptyResponseOpensNoSession(t *testing.T) {
	t.Parallel()
	c := newClient(t, baton.Options{Endpoints: []string{mockMember(t, respond(200, "{}"))}})
	is(t, errorOf(c.Lock(t.Context(), "a")), baton.ErrUnavailable)
}

func TestOverloadIsRetriedOnTheSameEndpoint(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	overloaded := mockMember(t, func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) < 3 {
			respond(429, `{"code": 8, "message": "too many requests", "reason": "OVERLOADED"}`)(w, r)
		} else {
			respond(200, `{"value": "1"}`)(w, r)
		}
	})
	c := newClient(t, baton.Options{Endpoints: []string{overloaded, mock(t, respond(200, `{"value": "2"}`))}}).Patient()
	equal(t, must(c.Counter("c").Get(t.Context()))(t), 1)
}

func TestAStreamFollowsAFailover(t *testing.T) {
	ctx, s := start(t)
	frozen := mockMember(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/follow" {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		// Keepalives rule out that the stream is reopened because of silence.
		for r.Context().Err() == nil {
			fmt.Fprintln(w, `{"result": {"revision": "1"}}`)
			_ = http.NewResponseController(w).Flush()
			time.Sleep(100 * time.Millisecond)
		}
	})
	c := newClient(t, baton.Options{Endpoints: []string{frozen, s.Endpoint}})
	next := pull(t, c.Config(ctx, "app/"))
	equal(t, len(next().Values), 0)
	must(c.Put(ctx, "app/k", []byte("v")))(t)
	equal(t, next().Values["k"], "v")
}

func TestStreamsSkipRepeatedStatesAndAcceptALowerRevision(t *testing.T) {
	t.Parallel()
	state := func(revision int, value string) string {
		return fmt.Sprintf(`{"result": {"revision": "%d", "values": {"k": %q}, "leader": {"fencing_token": "1", "value": %[2]q}}}`, revision, value)
	}
	denied := `{"error": {"code": 7, "message": "denied", "reason": "PERMISSION_DENIED"}}`
	endpoint := mockMember(t, respond(200, state(5, "a")+state(6, "a")+state(2, "reset")+state(7, "b")+denied))
	c := newClient(t, baton.Options{Endpoints: []string{endpoint}})

	var seen []string
	for config, err := range c.Config(t.Context(), "app/") {
		seen = append(seen, fmt.Sprint(config.Values["k"], errors.Is(err, baton.ErrDenied)))
	}
	equal(t, seen, []string{"afalse", "resetfalse", "bfalse", "true"})
	seen = nil
	for leader := range c.Election("e").Observe(t.Context()) {
		if leader != nil {
			seen = append(seen, leader.Value)
		}
	}
	equal(t, seen, []string{"a", "reset", "b"})
}

func enableAuth(t *testing.T, s *batontest.Server) {
	post(t, s, "/v3/auth/user/add", `{"name": "root", "password": "s3cret"}`, nil)
	post(t, s, "/v3/auth/role/add", `{"name": "root"}`, nil)
	post(t, s, "/v3/auth/user/grant", `{"user": "root", "role": "root"}`, nil)
	post(t, s, "/v3/auth/enable", `{}`, nil)
}

func TestTheClientLogsInOnceWhenItsTokenIsRejected(t *testing.T) {
	ctx, s := start(t, "--bcrypt-cost=4")
	p := newProxy(t, s)
	c := p.client(t, baton.Options{User: "root:s3cret"}).Patient()
	must(c.Put(ctx, "k", nil))(t)

	enableAuth(t, s)
	var results []<-chan error
	for range 5 {
		results = append(results, async(func() error { return c.WithLock(ctx, "a", nothing) }))
		results = append(results, async(func() error { return errorOf(c.Get(ctx, "k")) }))
	}
	for _, result := range results {
		ok(t, receive(t, result))
	}
	equal(t, p.count("/v3/auth/authenticate"), 2)
}

func TestAFirstLockUsesOneConnection(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	paths := []string{capabilitiesPath, "/v3/auth/authenticate", "/v1/session/open", "/v1/session/acquire"}
	peers := make(chan string, len(paths))
	for _, path := range paths {
		p.once(path, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			peers <- r.RemoteAddr
			forward.ServeHTTP(w, r)
		})
	}
	ok(t, p.client(t, baton.Options{User: "root:s3cret"}).Patient().WithLock(ctx, "a", nothing))
	connections := map[string]bool{}
	for range paths {
		connections[receive(t, peers)] = true
	}
	equal(t, len(connections), 1)
}

func TestBadCredentialsAreDeniedWithoutARetry(t *testing.T) {
	ctx, s := start(t, "--bcrypt-cost=4")
	enableAuth(t, s)
	for _, options := range []baton.Options{{User: "root", Password: "wrong"}, {Token: "wrong"}, {}} {
		p := newProxy(t, s)
		c := p.client(t, options).Patient()
		is(t, errorOf(c.Lock(ctx, "a")), baton.ErrDenied)
		equal(t, p.count("/v3/auth/authenticate")+p.count("/v1/session/open"), 1)
		is(t, baton.Work(ctx, c.Queue("q"), acknowledge), baton.ErrDenied)
	}
}

// writeIdentity writes a self-signed certificate for 127.0.0.1 and its SEC1 key, and returns their paths.
func writeIdentity(t *testing.T) (cert, key string) {
	private := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: rand.Text()},
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	write := func(kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), "file.pem")
		ok(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	return write("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, template, private.Public(), private))(t)),
		write("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(private))(t))
}

func TestMutualTLS(t *testing.T) {
	serverCert, serverKey := writeIdentity(t)
	clientCert, clientKey := writeIdentity(t)
	ctx, s := start(t, "--listen-client-urls=https://127.0.0.1:0", "--cert-file="+serverCert, "--key-file="+serverKey,
		"--client-cert-auth", "--trusted-ca-file="+clientCert)

	t.Run("accepts matching certificates", func(t *testing.T) {
		ok(t, s.NewClient(baton.Options{CACert: serverCert, Cert: clientCert, Key: clientKey}).WithLock(ctx, "a", nothing))
	})
	t.Run("names the cause of a failed verification", func(t *testing.T) {
		err := errorOf(s.NewClient(baton.Options{CACert: clientCert, Cert: clientCert, Key: clientKey}).Put(ctx, "k", nil))
		is(t, err, baton.ErrUnavailable)
		contains(t, err.Error(), "unknown authority")
	})
	t.Run("outlasts a half-written CA file, and picks up its replacement", func(t *testing.T) {
		ca, _ := writeIdentity(t)
		lines := make(logLines, 100)
		logger := slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelDebug}))
		c := s.NewClient(baton.Options{CACert: ca, Cert: clientCert, Key: clientKey, Timeout: patience, Logger: logger})
		ok(t, os.WriteFile(ca, []byte("-----BEGIN"), 0o600))
		result := async(func() error { return errorOf(c.Put(ctx, "other", nil)) })
		for !strings.Contains(receive(t, lines), "no PEM certificate") {
		}
		ok(t, os.WriteFile(ca, must(os.ReadFile(serverCert))(t), 0o600))
		ok(t, receive(t, result))
	})
	t.Run("picks up a replaced client certificate", func(t *testing.T) {
		cert, key := writeIdentity(t)
		c := s.NewClient(baton.Options{CACert: serverCert, Cert: cert, Key: key})
		is(t, errorOf(c.Get(ctx, "k")), baton.ErrUnavailable)
		ok(t, os.WriteFile(cert, must(os.ReadFile(clientCert))(t), 0o600))
		ok(t, os.WriteFile(key, must(os.ReadFile(clientKey))(t), 0o600))
		is(t, errorOf(c.Get(ctx, "k")), baton.ErrNotFound)
	})
}
