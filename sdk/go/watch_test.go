package baton_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"baton.example/baton"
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
	equal(t, next(), baton.KeyEvent{Key: "k/a", Value: []byte("1"), Revision: from})

	p.set("/v3/watch", badGateway)
	p.CloseClientConnections()
	ok(t, h.Write(ctx, baton.DeleteOp("k/a"), baton.PutOp("other", nil), baton.PutOp("k/b", nil)))
	p.set("/v3/watch", nil)
	equal(t, next(), baton.KeyEvent{Key: "k/a", Revision: from + 1, Deleted: true})
	equal(t, next().Key, "k/b")
}

func TestAWatchThatIsBehindFailsAfterACompaction(t *testing.T) {
	ctx, s := start(t)
	from := must(s.Client.Put(ctx, "k", nil))(t)
	last := must(s.Client.Put(ctx, "other", nil))(t)
	post(t, s, "/v3/kv/compaction", fmt.Sprintf(`{"revision": %d}`, last), &struct{}{})
	err := firstError(s.Client.Watch(ctx, "k", from))
	is(t, err, baton.ErrCompacted)
	is(t, err, baton.ErrConflict)
}

// relayWatch forwards the messages of a watch without events, and then sends the revision of each progress notification to
// progress. When ctx is done, the response ends cleanly, so the client still reads every forwarded message.
func relayWatch(ctx context.Context, p *proxy, endpoint string, progress chan<- int64) fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		response, err := p.upstream.RoundTrip(httptest.NewRequestWithContext(ctx, r.Method, endpoint+r.URL.Path, r.Body))
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer response.Body.Close()
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			fmt.Fprintln(w, lines.Text())
			w.(http.Flusher).Flush()
			var message struct {
				Result struct {
					Created bool
					Header  struct {
						Revision int64 `json:",string"`
					}
				}
			}
			if json.Unmarshal(lines.Bytes(), &message) == nil && !message.Result.Created {
				select {
				case progress <- message.Result.Header.Revision:
				case <-ctx.Done():
				}
			}
		}
	}
}

func TestAnIdleWatchAdvancesPastACompaction(t *testing.T) {
	ctx, s := start(t)
	p, progress := newProxy(t, s), make(chan int64)
	relaying, endStream := context.WithCancel(ctx)
	defer endStream()
	p.set("/v3/watch", relayWatch(relaying, p, s.Endpoint, progress))
	c := p.client(t, baton.Options{})
	var event baton.KeyEvent
	watched := async(func() (err error) {
		for event, err = range c.Watch(ctx, "idle", 0) {
			break
		}
		return err
	})
	receive(t, progress)

	// The compaction must pass the watch's start revision, which is that of the first write.
	must(s.Client.Put(ctx, "busy", nil))(t)
	last := must(s.Client.Put(ctx, "busy", nil))(t)
	eventually(t, "a progress notification covers the writes", func() bool { return receive(t, progress) >= last })
	post(t, s, "/v3/kv/compaction", fmt.Sprintf(`{"revision": %d}`, last), nil)

	p.set("/v3/watch", nil)
	streams := p.count("/v3/watch")
	endStream()
	eventually(t, "the watch reopens its stream", func() bool { return p.count("/v3/watch") > streams })
	late := must(s.Client.Put(ctx, "idle", nil))(t)
	ok(t, receive(t, watched))
	equal(t, event.Revision, late)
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
