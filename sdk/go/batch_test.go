package baton_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"baton.example/baton"
)

// batchingClient returns a client that batches its next counter calls, because two others hang.
func batchingClient(t *testing.T, p *proxy) *baton.Client {
	c := p.client(t, baton.Options{Timeout: patience})
	p.set("/v1/counter", hang)
	p.set("/v1/counter/batch", pass)
	for range 2 {
		async(func() error { return errorOf(c.Counter("hung").Get(t.Context())) })
	}
	eventually(t, "two calls hang", func() bool { return p.count("/v1/counter") >= 2 })
	p.set("/v1/counter", nil)
	return c
}

// concurrently runs n calls at once, and returns their errors.
func concurrently(t *testing.T, n int, call func(i int) error) (errs []error) {
	var results []<-chan error
	for i := range n {
		results = append(results, async(func() error { return call(i) }))
	}
	for _, result := range results {
		errs = append(errs, receive(t, result))
	}
	return errs
}

func TestBatches(t *testing.T) {
	ctx, s := start(t)
	t.Run("each call gets its own result or error", func(t *testing.T) {
		p := newProxy(t, s)
		c, values := batchingClient(t, p), make([]int64, 6)
		names := []string{"a", "b", "", "c", "d", "e"}
		errs := concurrently(t, len(names), func(i int) (err error) {
			values[i], err = c.Counter(names[i]).Add(ctx, int64(i+1))
			return err
		})
		equal(t, values, []int64{1, 2, 0, 4, 5, 6})
		is(t, errs[2], baton.ErrInvalid)
		equal(t, p.count("/v1/counter/batch") > 0, true)
	})
	refuse := func(status int, body string) fault {
		return func(w http.ResponseWriter, r *http.Request, _ http.Handler) { respond(status, body)(w, r) }
	}
	for name, inject := range map[string]fault{
		"a lost response":   loseResponse,
		"missing results":   refuse(200, `{"results": []}`),
		"a proxy's 404":     refuse(404, "<html>Not Found</html>"),
		"a proxy's refusal": refuse(413, "<html>Request Entity Too Large</html>"),
	} {
		t.Run("calls take effect once despite "+name, func(t *testing.T) {
			p := newProxy(t, s)
			counter := batchingClient(t, p).Counter(name)
			p.once("/v1/counter/batch", inject)
			equal(t, concurrently(t, 10, func(int) error { return errorOf(counter.Add(ctx, 1)) }), make([]error, 10))
			equal(t, must(counter.Get(ctx))(t), 10)
		})
	}
	t.Run("a cancellation ends only its own call", func(t *testing.T) {
		p := newProxy(t, s)
		c := batchingClient(t, p)
		doomed, cancel := context.WithCancel(ctx)
		defer cancel()
		ended := make(chan struct{})
		stall := func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if bodyContains(r, "doomed") {
				cancel()
				<-ended
			}
			forward.ServeHTTP(w, r)
		}
		p.set("/v1/counter", stall)
		p.set("/v1/counter/batch", stall)
		errs := concurrently(t, 5, func(i int) error {
			if i > 0 {
				return errorOf(c.Counter("spared").Add(ctx, 1))
			}
			defer close(ended)
			return errorOf(c.Counter("doomed").Add(doomed, 1))
		})
		is(t, errs[0], baton.ErrOutcomeUnknown)
		equal(t, errs[1:], make([]error, 4))
	})
}

func TestBatchedWritesThatNeverConnectAreUnavailable(t *testing.T) {
	t.Parallel()
	c := newClient(t, baton.Options{Endpoints: []string{"https://" + silentEndpoint(t)}, Timeout: 200 * time.Millisecond})
	c.SkipFloorCheck()
	for _, err := range concurrently(t, 10, func(int) error { return errorOf(c.Counter("c").Add(t.Context(), 1)) }) {
		is(t, err, baton.ErrUnavailable)
	}
}

func TestABacklogThatIsBeingServedOutlastsTheTimeout(t *testing.T) {
	t.Parallel()
	routes := memberRoutes()
	routes.HandleFunc("/v1/counter", func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(100 * time.Millisecond)
		fmt.Fprint(w, "{}")
	})
	present := time.Now()
	synctest.Test(t, func(t *testing.T) {
		// The fake clock starts in 2000, where the client's uptime would be negative.
		time.Sleep(time.Until(present))
		server := httptest.NewTestServer(t, routes)
		c := newClient(t, baton.Options{Endpoints: []string{"baton.example"}, Timeout: 2 * time.Second})
		c.DialLike(server.Client())
		// Eight connections need 2.5 s for these calls.
		errs := concurrently(t, 200, func(int) error { return errorOf(c.Counter("c").Add(t.Context(), 1)) })
		equal(t, slices.Compact(errs), []error{nil})
	})
}
