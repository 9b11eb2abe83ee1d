package baton_test

import (
	"bytes"
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"baton.example/baton"
)

func TestAWriteWithATTLIsRetriedOnceIfItsLeaseHasExpired(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	c := p.client(t, baton.Options{}).Patient()
	expire := func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		body, _ := io.ReadAll(r.Body)
		revokeSession(t, s, string(regexp.MustCompile(`"lease":"(.*?)"`).FindSubmatch(body)[1]))
		r.Body = io.NopCloser(bytes.NewReader(body))
		forward.ServeHTTP(w, r)
	}
	p.once("/v3/kv/txn", expire)
	equal(t, must(c.PutIfAbsent(ctx, "a", nil, time.Hour))(t), true)

	p.set("/v3/kv/put", expire)
	is(t, errorOf(c.PutWithTTL(ctx, "b", nil, time.Hour)), baton.ErrUnavailable)
	equal(t, p.count("/v3/kv/put"), 2)

	p.set("/v3/kv/put", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		p.once("/v3/kv/put", expire)
		badGateway(w, r, forward)
	})
	is(t, errorOf(c.PutWithTTL(ctx, "b", nil, time.Hour)), baton.ErrOutcomeUnknown)
}
