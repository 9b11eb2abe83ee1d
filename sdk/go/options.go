package baton

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// EndpointOrder is the order in which a client prefers its endpoints, and the addresses of each name.
type EndpointOrder string

// The endpoint orders.
const (
	OrderRandom EndpointOrder = "random" // Spreads the clients over the members.
	OrderListed EndpointOrder = "listed" // Prefers the first endpoint, such as the nearest member.
)

// Options configures a [Client]. A field with the zero value is read from the environment variable BATON_X, then
// BATONCTL_X, then ETCDCTL_X, where X is the name in parentheses.
type Options struct {
	// Endpoints lists the cluster's members as host:port or as URLs (ENDPOINTS, separated by commas). An endpoint without
	// a scheme uses TLS if any TLS option is set, and one without a port uses 2379. Default: 127.0.0.1:2379.
	Endpoints []string
	// EndpointOrder selects the preferred endpoint, to which the client also returns after a failover (only
	// BATON_ENDPOINT_ORDER). Default: [OrderRandom].
	EndpointOrder EndpointOrder
	// TTL is how long the holds outlive a process that has crashed (only BATON_TTL). Default: 10 s.
	TTL time.Duration
	// StopMargin is the minimum time between the loss signal and the moment when the server can expire the session (only
	// BATON_STOP_MARGIN). It must be at most half of the TTL. The default, and the least that takes effect, is the
	// server's margin: a tenth of the TTL.
	StopMargin time.Duration
	// SessionGrace is how long the session is suspended, instead of lost, once its deadline has
	// passed (only BATON_SESSION_GRACE). See [Hold.Resume]. Default: 0, which disables suspension.
	SessionGrace time.Duration
	// Label describes the process to operators (only BATON_LABEL). Default: "user@host pid 4711: program".
	Label string
	// Timeout limits a call and its retries, but not the wait for a resource or behind calls that are being served
	// (COMMAND_TIMEOUT). Default: 10 s.
	Timeout time.Duration
	// DialTimeout limits connecting and the TLS handshake (DIAL_TIMEOUT). The client also tries the next endpoint
	// after 1 to 1.5 s without a response. Default: Timeout.
	DialTimeout time.Duration
	// CloseTimeout limits how long [Client.Close] waits for running work and unreleased holds (only
	// BATON_CLOSE_TIMEOUT). A negative value, or 0 in the variable, disables the wait. Default: 30 s.
	CloseTimeout time.Duration

	// CACert is the path of a PEM bundle for verifying the servers (CACERT): root CAs, intermediate CAs or the
	// members' own certificates. Default: the system's roots.
	CACert string
	// Cert and Key are the paths of the PEM client certificate and its key (CERT, KEY). All three files are
	// reread for each new connection, so a rotation needs no restart.
	Cert, Key string
	// InsecureSkipTLSVerify disables the verification of server certificates (INSECURE_SKIP_TLS_VERIFY).
	InsecureSkipTLSVerify bool
	// TLS replaces the four options above and their variables.
	TLS *tls.Config

	// User is the name to log in with, or name:password if Password is not set (USER).
	User string
	// Password is the user's password (PASSWORD).
	Password string
	// Token is a JSON Web Token that replaces the login (AUTH_JWT_TOKEN).
	Token string

	// IgnoreEnvironment disables the environment variables.
	IgnoreEnvironment bool
	// Logger receives the failures of background work. Default: [slog.Default].
	Logger *slog.Logger
	// Hooks observe the session, acquisitions, holds and jobs.
	Hooks []Hook
	// PushMiddleware runs in order, once for each job that the client pushes, including those of [Job.ThenPush].
	PushMiddleware []PushMiddleware
}

// String describes the options without credentials.
func (o Options) String() string {
	name, _, _ := strings.Cut(o.User, ":")
	endpoints := make([]string, len(o.Endpoints))
	for i, endpoint := range o.Endpoints {
		endpoints[i] = endpoint[strings.LastIndex(endpoint, "@")+1:]
	}
	return fmt.Sprintf("baton.Options{Endpoints: %q, TTL: %v, Label: %q, User: %q}", endpoints, o.TTL, o.Label, name)
}

// GoString keeps the credentials out of the %#v format.
func (o Options) GoString() string { return o.String() }

// LogValue keeps the credentials out of structured logs.
func (o Options) LogValue() slog.Value { return slog.StringValue(o.String()) }

// resolve fills the unset options from the environment and the defaults, and validates them.
func (o Options) resolve() (Options, error) {
	if len(o.Endpoints) == 0 {
		o.Endpoints = strings.Split(cmp.Or(o.sharedValue("ENDPOINTS"), "127.0.0.1:2379"), ",")
	}
	order := cmp.Or(string(o.EndpointOrder), o.getenv("BATON_ENDPOINT_ORDER"), string(OrderRandom))
	o.EndpointOrder = EndpointOrder(strings.ToLower(strings.TrimSpace(order)))
	if o.EndpointOrder != OrderRandom && o.EndpointOrder != OrderListed {
		return o, newError(ErrInvalid, "EndpointOrder (BATON_ENDPOINT_ORDER) is %q, but must be %q or %q", order, OrderRandom, OrderListed)
	}
	o.Label = cmp.Or(o.Label, o.getenv("BATON_LABEL"))
	if o.Label == "" {
		o.Label = defaultLabel()
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if !o.IgnoreEnvironment {
		warnOfTypos(slog.New(guardedHandler{o.Logger.Handler()}))
	}

	var err error
	if o.TTL, err = o.resolveDuration("TTL", o.TTL, "BATON_TTL", 10*time.Second); err != nil {
		return o, err
	}
	if o.Timeout, err = o.resolveDuration("Timeout", o.Timeout, o.sharedName("COMMAND_TIMEOUT"), 10*time.Second); err != nil {
		return o, err
	}
	if o.DialTimeout, err = o.resolveDuration("DialTimeout", o.DialTimeout, o.sharedName("DIAL_TIMEOUT"), o.Timeout); err != nil {
		return o, err
	}
	if err := o.resolveStopMargin(); err != nil {
		return o, err
	}
	if o.SessionGrace != 0 || !o.isZero("BATON_SESSION_GRACE") {
		if o.SessionGrace, err = o.resolveDuration("SessionGrace", o.SessionGrace, "BATON_SESSION_GRACE", 0); err != nil {
			return o, err
		}
	}
	if err := o.resolveCloseTimeout(); err != nil {
		return o, err
	}
	if err := o.resolveTLS(); err != nil {
		return o, err
	}
	err = o.resolveCredentials()
	return o, err
}

func (o *Options) resolveStopMargin() (err error) {
	const variable = "BATON_STOP_MARGIN"
	if o.StopMargin == 0 && o.isZero(variable) {
		return nil
	}
	if o.StopMargin, err = o.resolveDuration("StopMargin", o.StopMargin, variable, 0); err == nil && o.StopMargin > o.TTL/2 {
		return newError(ErrInvalid, "StopMargin (%s) is %v, but must be at most half of the TTL of %v; raise the TTL", variable, o.StopMargin, o.TTL)
	}
	return err
}

func (o *Options) isZero(variable string) bool {
	d, err := time.ParseDuration(o.getenv(variable))
	return err == nil && d == 0
}

func (o *Options) resolveCloseTimeout() (err error) {
	const variable = "BATON_CLOSE_TIMEOUT"
	if o.CloseTimeout < 0 || o.CloseTimeout == 0 && o.isZero(variable) {
		o.CloseTimeout = 0
		return nil
	}
	o.CloseTimeout, err = o.resolveDuration("CloseTimeout", o.CloseTimeout, variable, 30*time.Second)
	return err
}

func (o *Options) resolveTLS() error {
	if o.TLS != nil {
		if o.hasTLSOptions() {
			return newError(ErrInvalid, "TLS cannot be combined with CACert, Cert, Key or InsecureSkipTLSVerify")
		}
		return nil
	}
	o.CACert = cmp.Or(o.CACert, o.sharedValue("CACERT"))
	o.Cert = cmp.Or(o.Cert, o.sharedValue("CERT"))
	o.Key = cmp.Or(o.Key, o.sharedValue("KEY"))
	name := o.sharedName("INSECURE_SKIP_TLS_VERIFY")
	var err error
	if value := o.getenv(name); value != "" && !o.InsecureSkipTLSVerify {
		if o.InsecureSkipTLSVerify, err = strconv.ParseBool(value); err != nil {
			return newError(ErrInvalid, "%s=%q must be true or false", name, value)
		}
	}
	if o.hasTLSOptions() {
		o.TLS, err = loadTLS(*o)
	}
	return err
}

func (o *Options) hasTLSOptions() bool {
	return o.CACert != "" || o.Cert != "" || o.Key != "" || o.InsecureSkipTLSVerify
}

func (o *Options) resolveCredentials() error {
	// The environment must not override a user that is given as an argument.
	passwordInUser := strings.Contains(o.User, ":")
	if o.User == "" {
		o.Token = cmp.Or(o.Token, o.sharedValue("AUTH_JWT_TOKEN"))
		o.User = o.sharedValue("USER")
	}
	if !passwordInUser {
		o.Password = cmp.Or(o.Password, o.sharedValue("PASSWORD"))
	}
	switch {
	case strings.ContainsFunc(o.Token, func(r rune) bool { return r < ' ' || r > '~' }):
		return newError(ErrInvalid, "Token must be printable ASCII; check it for a trailing newline")
	case o.Token != "":
		o.User, o.Password = "", ""
	case o.User != "" && o.Password == "":
		var found bool
		if o.User, o.Password, found = strings.Cut(o.User, ":"); !found {
			return newError(ErrInvalid, "user %q has no password: set Password or BATON_PASSWORD, or use name:password", o.User)
		}
	}
	return nil
}

func (o Options) resolveDuration(field string, given time.Duration, variable string, fallback time.Duration) (time.Duration, error) {
	if text := o.getenv(variable); given == 0 && text != "" {
		var err error
		if given, err = time.ParseDuration(text); err != nil {
			return 0, newError(ErrInvalid, "%s=%q must be a duration with a unit, such as 10s or 1m30s", variable, text)
		}
		field = variable
	} else if given == 0 {
		return fallback, nil
	}
	return given, checkDuration(field, given)
}

func checkDuration(name string, d time.Duration) error {
	// The lower bound catches a number without a unit, such as TTL: 10.
	if d < time.Millisecond || millis(d) > math.MaxUint32 {
		return newError(ErrInvalid, "%s is %v, but must be between 1ms and 49 days", name, d)
	}
	return nil
}

// sharedName returns the variable that sets an option which batonctl also has.
func (o Options) sharedName(suffix string) string {
	for _, prefix := range []string{"BATON_", "BATONCTL_"} {
		if o.getenv(prefix+suffix) != "" {
			return prefix + suffix
		}
	}
	return "ETCDCTL_" + suffix
}

func (o Options) sharedValue(suffix string) string { return o.getenv(o.sharedName(suffix)) }

func (o Options) getenv(name string) string {
	if o.IgnoreEnvironment {
		return ""
	}
	return os.Getenv(name)
}

func defaultLabel() string {
	name := cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"))
	if name == "" {
		if current, err := user.Current(); err == nil {
			name = current.Username
		}
	}
	host, _ := os.Hostname()
	program := "go"
	if len(os.Args) > 0 {
		program = filepath.Base(os.Args[0])
	}
	label := fmt.Sprintf("%s@%s pid %d: %s", cmp.Or(name, "unknown"), cmp.Or(host, "unknown"), os.Getpid(), program)
	return strings.ToValidUTF8(label, "?")
}
