package baton

import (
	"context"
	"sync/atomic"
)

// authenticator provides the auth token, and logs in when there is none.
type authenticator struct {
	user, password string
	// token is nil if a login is due, and points to "" if requests need no token.
	token atomic.Pointer[string]
	// renewalToken is the most recent token, until the server rejects it for a renewal.
	renewalToken atomic.Pointer[string]
}

// isRenewal reports whether the server accepts the expired token of a live session at path.
func isRenewal(path string) bool {
	return path == "/v1/session/renew" || path == "/v1/shards/sync"
}

func newAuthenticator(o Options) *authenticator {
	a := &authenticator{user: o.User, password: o.Password}
	if o.User == "" {
		a.token.Store(&o.Token)
	}
	return a
}

// current returns the token for call, after one login attempt at r if necessary. Concurrent callers
// at r share the login. It uses the lane of call, which then reuses the connection.
func (a *authenticator) current(ctx context.Context, call request, r *route) (*string, error) {
	if token := a.token.Load(); token != nil {
		return token, nil
	}
	if token := a.renewalToken.Load(); token != nil && isRenewal(call.path) {
		return token, nil
	}
	if r.preparing.acquire(ctx) != nil {
		return nil, ctx.Err()
	}
	defer r.preparing.release()
	if token := a.token.Load(); token != nil {
		return token, nil
	}
	payload, err := encode(object{"name": a.user, "password": a.password})
	if err != nil {
		// The original error would quote the password.
		return nil, newError(ErrInvalid, "User and Password must be valid UTF-8")
	}
	var response struct{ Token string }
	err = r.fetch(ctx, request{path: "/v3/auth/authenticate", payload: payload, lane: call.lane}, "", &response)
	if err != nil && reasonOf(err) != reasonAuthNotEnabled {
		return nil, err
	}
	a.renewalToken.Store(&response.Token)
	a.token.Store(&response.Token)
	return &response.Token, nil
}

// discard drops a token that the server has rejected at path. It reports whether a login can replace the token.
func (a *authenticator) discard(path string, token *string) bool {
	if isRenewal(path) {
		a.renewalToken.CompareAndSwap(token, nil)
	}
	if a.user != "" {
		a.token.CompareAndSwap(token, nil)
	}
	return a.user != ""
}
