package baton_test

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"baton.example/baton"
	"baton.example/baton/batontest"
)

func firstError[T any](sequence iter.Seq2[T, error]) (err error) {
	for _, err = range sequence {
		break
	}
	return err
}

func TestAWatchResumesWithoutGapsOrDuplicates(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	h := must(s.Client.Lock(ctx, "lock"))(t)
	from := must(s.Client.Put(ctx, "k/a", []byte("1")))(t)
	next := pull(t, p.client(t, baton.Options{}).WatchPrefix(ctx, "k/", from))
	equal(t, next(), baton.KeyEvent{KeyValue: baton.KeyValue{Key: "k/a", Value: []byte("1"), Revision: from}})

	p.set("/v3/watch", badGateway)
	p.CloseClientConnections()
	ok(t, h.Write(ctx, baton.DeleteOp("k/a"), baton.PutOp("other", nil), baton.PutOp("k/b", nil)))
	p.set("/v3/watch", nil)
	equal(t, next(), baton.KeyEvent{KeyValue: baton.KeyValue{Key: "k/a", Revision: from + 1}, Deleted: true})
	equal(t, next().Key, "k/b")
}

func TestOnlyAWatchThatIsBehindFailsAfterACompaction(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	from := must(s.Client.Put(ctx, "k", nil))(t)
	next := pull(t, p.client(t, baton.Options{}).Watch(ctx, "k", from))
	next()
	must(s.Client.Put(ctx, "other", nil))(t)
	last, reads := must(s.Client.Put(ctx, "other", nil))(t), p.count("/v3/kv/range")
	go func() {
		// The probe advances the watch before its fourth read.
		for p.count("/v3/kv/range") < reads+4 && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		body := strings.NewReader(fmt.Sprintf(`{"revision": %d}`, last))
		if response, err := (&http.Client{Transport: p.upstream}).Post(s.Endpoint+"/v3/kv/compaction", "application/json", body); err == nil {
			response.Body.Close()
		}
		p.CloseClientConnections()
		_, _ = s.Client.Put(ctx, "k", nil)
	}()
	equal(t, next().Revision, last+1)

	err := firstError(s.Client.Watch(ctx, "k", from))
	is(t, err, baton.ErrCompacted)
	is(t, err, baton.ErrConflict)
}

func TestAWatchFailsAfterAResetOfTheCluster(t *testing.T) {
	ctx, s := start(t)
	p, fresh := newProxy(t, s), batontest.Start(t)
	from := must(s.Client.Put(ctx, "k", []byte("old")))(t)
	must(fresh.Client.Put(ctx, "other", nil))(t)
	for range 3 {
		must(fresh.Client.Put(ctx, "k", []byte("new")))(t)
	}
	forward := httputil.NewSingleHostReverseProxy(must(url.Parse(fresh.Endpoint))(t))
	forward.Transport = p.upstream
	for event, err := range p.client(t, baton.Options{}).Watch(ctx, "k", from) {
		if string(event.Value) != "old" {
			is(t, err, baton.ErrClusterReset)
			return
		}
		for _, path := range []string{"/v3/watch", "/v3/kv/range"} {
			p.set(path, func(w http.ResponseWriter, r *http.Request, _ http.Handler) { forward.ServeHTTP(w, r) })
		}
		p.CloseClientConnections()
	}
	t.Fatal("the watch ended without an error")
}

func TestAWatchLeavesAHungMember(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v3/watch", func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		p.set("/v3/watch", hang)
		fmt.Fprintln(w, `{"result": {"created": true}}`)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	from := must(s.Client.Put(ctx, "k", nil))(t)
	c := newClient(t, baton.Options{Endpoints: []string{p.URL, s.Endpoint}})
	ok(t, firstError(c.Watch(ctx, "k", from)))
}

func TestAKeyWithATTLExpiresAndKeepsOthersOut(t *testing.T) {
	ctx, s := start(t)
	equal(t, must(s.Client.PutIfAbsent(ctx, "a", nil, time.Hour))(t), true)
	equal(t, must(s.Client.PutIfAbsent(ctx, "a", nil, time.Hour))(t), false)
	is(t, errorOf(s.Client.PutWithTTL(ctx, "", nil, time.Hour)), baton.ErrInvalid)
	var list struct{ Leases []any }
	post(t, s, "/v3/lease/leases", "{}", &list)
	equal(t, len(list.Leases), 1)

	revision := must(s.Client.PutWithTTL(ctx, "b", nil, time.Second))(t)
	equal(t, pull(t, s.Client.Watch(ctx, "b", revision+1))().Deleted, true)
}

func TestAWatchReadsNoValuesAsEvidence(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v3/kv/range", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		body, _ := io.ReadAll(r.Body)
		if !bytes.Contains(body, []byte(`_only":true`)) {
			t.Errorf("the watch reads values: %s", body)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		forward.ServeHTTP(w, r)
	})
	from := must(s.Client.Put(ctx, "k", []byte("1")))(t)
	next := pull(t, p.client(t, baton.Options{}).Watch(ctx, "k", from))
	next()
	p.CloseClientConnections()
	must(s.Client.Put(ctx, "k", []byte("2")))(t)
	equal(t, string(next().Value), "2")
}
