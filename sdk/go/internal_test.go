package baton

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

// setEnvironment replaces all of Baton's variables.
func setEnvironment(t *testing.T, variables ...string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "BATON") || strings.HasPrefix(name, "ETCDCTL_") {
			t.Setenv(name, "")
		}
	}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

func TestOptionsPrecedeBatonThenBatonctlThenEtcdctlVariables(t *testing.T) {
	setEnvironment(t,
		"BATON_TTL=1m30s", "BATON_LABEL=ignored", "BATON_ENDPOINTS=a:1,b:2", "BATONCTL_ENDPOINTS=ignored:1",
		"BATON_COMMAND_TIMEOUT=", "BATONCTL_COMMAND_TIMEOUT=3s", "ETCDCTL_COMMAND_TIMEOUT=4s", "ETCDCTL_DIAL_TIMEOUT=5s")
	o, err := Options{Label: "given"}.resolve()
	got := fmt.Sprint(o.Label, " ", o.TTL, o.Endpoints, o.Timeout, o.DialTimeout, err)
	if want := "given 1m30s [a:1 b:2] 3s 5s <nil>"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
}

func TestOnlyAMisspelledVariableGetsAWarningAndOnlyOnce(t *testing.T) {
	setEnvironment(t, "BATON_ENDPIONT=a", "BATON_UESR=a", "BATON_ENDPOINT_ORDER=listed", "BATON_PORT=1", "BATON_CERT_FILE=a")
	reportedVariables.Clear()
	var log bytes.Buffer
	for range 2 {
		if _, err := (Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}).resolve(); err != nil {
			t.Fatal(err)
		}
	}
	if text := log.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "BATON_ENDPIONT. Did you mean BATON_ENDPOINTS?") {
		t.Fatalf("logged %s", text)
	}
}

func TestTheDefaultLabelNamesTheProcess(t *testing.T) {
	host, _ := os.Hostname()
	if label, want := defaultLabel(), fmt.Sprintf("@%s pid %d: baton.test", host, os.Getpid()); !strings.Contains(label, want) {
		t.Fatalf("label %q does not contain %q", label, want)
	}
}

func TestCredentialsFollowBatonctlsRules(t *testing.T) {
	for _, test := range []struct {
		options     Options
		environment []string
		want        [3]string
	}{
		{Options{}, []string{"ETCDCTL_USER=u:p:q"}, [3]string{"u", "p:q", ""}},
		{Options{}, []string{"BATON_USER=u:x", "BATON_PASSWORD=p"}, [3]string{"u:x", "p", ""}},
		{Options{}, []string{"BATON_USER=u:p", "BATON_AUTH_JWT_TOKEN=t"}, [3]string{"", "", "t"}},
		{Options{User: "u"}, []string{"BATON_PASSWORD=p", "BATON_AUTH_JWT_TOKEN=t"}, [3]string{"u", "p", ""}},
		{Options{User: "u:p"}, []string{"BATON_PASSWORD=other"}, [3]string{"u", "p", ""}},
	} {
		setEnvironment(t, test.environment...)
		o, err := test.options.resolve()
		if got := [3]string{o.User, o.Password, o.Token}; err != nil || got != test.want {
			t.Errorf("%v with %v: got %q and %v, want %q", test.options, test.environment, got, err, test.want)
		}
	}
}

func TestEndpointsAreNormalized(t *testing.T) {
	for scheme, skipVerify := range map[string]string{"http": "false", "https": "true"} {
		setEnvironment(t, "BATON_ENDPOINTS= a:1 ,,[::1]:2,http://b:3/,https://c:4,d,https://[::1]/", "BATON_INSECURE_SKIP_TLS_VERIFY="+skipVerify)
		t.Setenv("BATON_ENDPOINT_ORDER", "Listed")
		c, err := New(Options{})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, member := range c.t.endpoints.all {
			got = append(got, member.url)
		}
		want := []string{scheme + "://a:1", scheme + "://[::1]:2", "http://b:3", "https://c:4", scheme + "://d:2379", "https://[::1]:2379"}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestInvalidOptionsNameTheProblem(t *testing.T) {
	for variable, want := range map[string]string{
		"BATON_ENDPOINTS=h:abc":             `endpoint "h:abc": the port must be a number`,
		"BATON_ENDPOINTS=::1":               "must be host:port",
		"BATON_ENDPOINTS=unix://h:1":        "the scheme must be http or https",
		"BATON_ENDPOINTS=http://h:1/v1":     "a path or query is not allowed",
		"BATON_ENDPOINTS=,":                 "at least one host:port",
		"BATON_ENDPOINT_ORDER=nearest":      `must be "random" or "listed"`,
		"BATON_STOP_MARGIN=6s":              "raise the TTL",
		"BATON_TTL=10":                      `BATON_TTL="10" must be a duration`,
		"ETCDCTL_DIAL_TIMEOUT=-1s":          "ETCDCTL_DIAL_TIMEOUT is -1s",
		"BATON_INSECURE_SKIP_TLS_VERIFY=ok": "must be true or false",
		"BATON_USER=u":                      `user "u" has no password`,
		"BATON_AUTH_JWT_TOKEN=t\n":          "trailing newline",
		"BATON_CERT=cert.pem":               "must be set together",
		"BATON_CACERT=missing.pem":          "missing.pem",
		"BATON_CACERT=go.mod":               "contains no PEM certificate",
	} {
		setEnvironment(t, variable)
		if _, err := New(Options{}); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an invalid option with %q", variable, err, want)
		}
	}
}

func TestSecretsAreNeverPrinted(t *testing.T) {
	var output bytes.Buffer
	for _, options := range []Options{
		{User: "u:s3cret"}, {User: "u", Password: "s3cret"}, {Token: "s3cret"}, {Token: "s3cret\n"},
		{Endpoints: []string{"http://u:s3cret@h:1"}},
	} {
		options.IgnoreEnvironment = true
		c, err := New(options)
		for _, value := range []any{options, &options, c, err} {
			fmt.Fprintf(&output, "%v %+[1]v %#[1]v %[1]s\n", value)
			slog.New(slog.NewJSONHandler(&output, nil)).Info("", "value", value)
		}
	}
	if strings.Contains(output.String(), "s3cret") {
		t.Fatalf("the output contains a secret:\n%s", &output)
	}
}

// detachedHold returns a hold of a session that has no goroutines and no server.
func detachedHold() *Hold {
	s := &session{deadline: now().add(time.Hour), holds: map[uint64]*Hold{}}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.period, s.endPeriod = context.WithCancelCause(s.ctx)
	s.lease = context.Background()
	h, _ := s.newHold(context.Background(), nil, "lock", "a")
	return h
}

func TestCheckReadsTheClockAndALossIsFinal(t *testing.T) {
	h := detachedHold()
	for _, deadline := range []instant{now(), now().add(time.Hour)} {
		h.s.deadline = deadline
		if err := h.Check(); detailsOf(err).Code != LossRenewalFailed || context.Cause(h.Context()) != err {
			t.Fatalf("got %v, want a failed renewal that is also the context's cause", err)
		}
	}
}

func TestAHoldsStateOnlyMovesForward(t *testing.T) {
	h := detachedHold()
	apply := func(states ...string) {
		for _, state := range states {
			h.s.apply(sessionUpdate{Holds: []holdStatus{{ID: h.id, State: state}, {ID: h.id + 1, State: "LOST"}}})
		}
	}
	if apply("HELD", "WAITING"); !h.held || h.Check() != nil {
		t.Fatal("a late WAITING, or the loss of an unknown hold, undid the grant")
	}
	if apply("LOST", "HELD"); h.Check() == nil {
		t.Fatal("a late HELD undid the loss")
	}
}

func FuzzParseEndpoint(f *testing.F) {
	for _, seed := range []string{"h:1", "[::1]:2379", "https://h:1/", "http://h:1/x", "u:p@h:1", "h h:1", "[fe80::1%25eth0]:1", "://"} {
		f.Add(seed, false)
	}
	f.Fuzz(func(t *testing.T, text string, secure bool) {
		base, err := parseEndpoint(text, secure)
		if err != nil {
			if !errors.Is(err, ErrInvalid) {
				t.Fatalf("got %v, want ErrInvalid", err)
			}
			return
		}
		u, err := url.Parse(base + "/v1/x")
		if err != nil || u.Path != "/v1/x" || u.User != nil || u.Port() == "" || u.Hostname() == "" {
			t.Fatalf("%q became %q, which is not the base of a URL", text, base)
		}
		if again, err := parseEndpoint(base, !secure); err != nil || again != base {
			t.Fatalf("%q became %q and then %q (%v)", text, base, again, err)
		}
	})
}

func FuzzParseFailure(f *testing.F) {
	f.Add(409, []byte(`{"error": "busy", "code": 10, "message": "busy", "reason": "BUSY"}`))
	f.Add(404, []byte(`{"error": {"code": 5, "message": "gone", "reason": "SESSION_EXPIRED"}}`))
	f.Add(404, []byte("404 page not found"))
	f.Add(502, []byte("<html>"))
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		err := parseFailure(request{path: "/v1/x"}, status, body)
		e, isResponse := err.(*Error)
		switch {
		case err == nil:
			t.Fatal("a failure became a success")
		case isResponse && (e.Reason == "" || (e.Kind == ErrLost) != (e.Code != "")):
			t.Fatalf("inconsistent error %#v", e)
		case isResponse && status != 404 && !bytes.Contains(body, []byte("{")):
			t.Fatalf("%q passed for a response of Baton", body)
		}
	})
}
