package baton_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"baton.example/baton"
)

// Neither number fits a float64, and the incarnation does not fit an int64.
const highRevision, highIncarnation = "9007199254740993", "18446744073709551615"

// awaitRenewal acquires a lock with each token from a mock that responds to renewals with revision.
// It returns the first renewal that has seen highRevision.
func awaitRenewal(t *testing.T, revision string, tokens ...string) map[string]string {
	t.Parallel()
	renewals := make(chan map[string]string, 1)
	var status atomic.Value
	routes := memberRoutes()
	routes.Handle("/", respond(200, "{}"))
	routes.Handle("/v1/session/open", respond(200,
		fmt.Sprintf(`{"session": "1", "ttl_ms": 3000, "safe_ms": 3000, "cluster_incarnation": %q}`, highIncarnation)))
	routes.HandleFunc("/v1/session/watch", func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	routes.HandleFunc("/v1/session/acquire", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, status.Load())
	})
	routes.Handle("/v1/session/release", respond(200, `{"released": [{"id": "1"}, {"id": "2"}, {"id": "3"}]}`))
	routes.HandleFunc("/v1/session/renew", func(w http.ResponseWriter, r *http.Request) {
		var body map[string]string
		if json.NewDecoder(r.Body).Decode(&body) == nil && body["seen_revision"] == highRevision {
			select {
			case renewals <- body:
			default:
			}
		}
		fmt.Fprintf(w, `{"safe_ms": 3000, "revision": %q}`, revision)
	})
	c := newClient(t, baton.Options{Endpoints: []string{mock(t, routes.ServeHTTP)}})
	for i, token := range tokens {
		status.Store(fmt.Sprintf(`{"id": "%d", "state": "HELD", "fencing_token": %q}`, i+1, token))
		ok(t, c.WithLock(testContext(t), "a", nothing))
	}
	return receive(t, renewals)
}

func TestARenewalCarriesTheHighestTokenAndTheIncarnation(t *testing.T) {
	equal(t, awaitRenewal(t, "0", "5", highRevision, "7"),
		map[string]string{"session": "1", "cursor": "", "seen_revision": highRevision, "cluster_incarnation": highIncarnation})
}

func TestARenewalCarriesTheRevisionOfAnEarlierOne(t *testing.T) {
	awaitRenewal(t, highRevision, "5")
}
