package baton

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// probeInterval is the silence after which a second, short stream asks for progress. The first stream cannot ask, because
	// a proxy may forward only complete requests, and it must stay open, because a compaction spares only open streams.
	probeInterval = 5 * time.Second
	// progressInterval is the server's default interval of progress notifications.
	progressInterval = 10 * time.Minute
	sampleKeys       = 8
)

// The reasons that a key watch cannot continue without a gap. An error that matches one also matches [ErrConflict].
var (
	// ErrCompacted means that a compaction has removed events that the watch has yet to yield.
	ErrCompacted = errors.New("compacted")
	// ErrClusterReset means that the cluster was reset or restored, and no longer has the history that the watch has seen.
	ErrClusterReset = errors.New("cluster reset")
)

// errReopen means that a watch needs a new stream.
var errReopen = errors.New("reopen the stream")

// KeyEvent is a change of a key. The events of one transaction share a revision.
type KeyEvent struct {
	KeyValue
	// Deleted marks a deletion, which has no value.
	Deleted bool
}

// Watch yields the changes of a key in order, without gaps or duplicates, starting with fromRevision. The revision 0 selects
// the changes after the iteration has begun.
//
// Once it has reached the cluster, the sequence outlasts outages. It ends with an error, such as that of ctx, [ErrCompacted]
// or [ErrClusterReset].
func (c *Client) Watch(ctx context.Context, key string, fromRevision int64) iter.Seq2[KeyEvent, error] {
	return c.watch(ctx, key, object{"key": []byte(key)}, fromRevision)
}

// WatchPrefix is like [Client.Watch], for all keys with a prefix.
func (c *Client) WatchPrefix(ctx context.Context, prefix string, fromRevision int64) iter.Seq2[KeyEvent, error] {
	return c.watch(ctx, prefix, prefixRange(prefix), fromRevision)
}

func (c *Client) watch(ctx context.Context, name string, keys object, from int64) iter.Seq2[KeyEvent, error] {
	return func(yield func(KeyEvent, error) bool) {
		w := &keyWatch{t: c.t, name: name, keys: keys}
		err := w.start(ctx, from)
		for failures := 0; err == nil; failures++ {
			if err = w.follow(ctx, yield); err == nil {
				return
			}
			if err == errReopen {
				sleep(ctx, backoff(failures))
				err = contextError(ctx)
			}
		}
		yield(KeyEvent{}, err)
	}
}

// keyWatch is one iteration of a watch.
type keyWatch struct {
	t    *transport
	name string
	keys object
	next nextRevision
	// reached is the highest revision that the cluster is known to have reached.
	reached int64
	cluster string
	// The first keys at some revision, and the last event.
	sample, lastEvent evidence
}

// nextRevision is the first revision whose events have not been received. Each stream that opens sends its current value.
type nextRevision struct{ atomic.Int64 }

func (n *nextRevision) MarshalJSON() ([]byte, error) {
	return strconv.AppendInt(nil, n.Load(), 10), nil
}

// evidence is a read of a past revision, whose result stays the same unless the cluster is reset or restored.
// It omits values, which can be large and would be read at each probe.
type evidence struct {
	read   object
	result []wireKeyValue
}

type watchResponse struct {
	Header            wireHeader
	Created, Canceled bool
	CancelReason      string `json:"cancel_reason"`
	Compacted         int64  `json:"compact_revision,string"`
	Events            []struct {
		Type string
		KV   wireKeyValue
	}
}

func (r watchResponse) isProgress() bool { return !r.Created && !r.Canceled && len(r.Events) == 0 }

func (w *keyWatch) start(ctx context.Context, from int64) error {
	if from < 0 {
		return newError(ErrInvalid, "fromRevision is %d, but must not be negative", from)
	}
	header, err := w.takeSample(ctx, 0)
	w.reached, w.cluster = header.Revision, header.Cluster
	w.next.Store(cmp.Or(from, header.Revision+1))
	return err
}

// takeSample keeps the first keys at a revision as evidence. The revision 0 is the current one.
func (w *keyWatch) takeSample(ctx context.Context, revision int64) (wireHeader, error) {
	read := object{"limit": sampleKeys, "revision": revision, "keys_only": true}
	maps.Copy(read, w.keys)
	var response rangeResponse
	err := w.t.read(ctx, "/v3/kv/range", read, &response)
	if err == nil {
		read["revision"] = cmp.Or(revision, response.Header.Revision)
		w.sample = evidence{read, response.KVs}
	}
	return response.Header, err
}

func (w *keyWatch) stream(ctx context.Context, trailer string) iter.Seq2[watchResponse, error] {
	create := object{"start_revision": &w.next, "progress_notify": true}
	maps.Copy(create, w.keys)
	req := request{path: "/v3/watch", body: object{"create_request": create}, trailer: trailer, persistent: true}
	return stream[watchResponse](ctx, w.t, req, progressInterval)
}

// follow yields events until the consumer stops, and then returns nil.
func (w *keyWatch) follow(ctx context.Context, yield func(KeyEvent, error) bool) error {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	responses, failed := make(chan watchResponse), make(chan error, 1)
	go func() {
		for response, err := range w.stream(reading, "") {
			if err != nil {
				failed <- err
				return
			}
			select {
			case responses <- response:
			case <-reading.Done():
			}
		}
	}()
	for {
		var events []KeyEvent
		var err error
		select {
		case err = <-failed:
		case response := <-responses:
			events, err = w.apply(ctx, response)
		case <-time.After(probeInterval):
			err = w.probe(ctx)
		}
		if err != nil {
			return err
		}
		for _, event := range events {
			if !yield(event, nil) {
				return nil
			}
		}
	}
}

// apply returns the new events of a response.
func (w *keyWatch) apply(ctx context.Context, response watchResponse) (events []KeyEvent, _ error) {
	// Verifying after each stream has opened leaves no window for an unnoticed reset.
	if response.Created {
		if err := w.verify(ctx); err != nil {
			return nil, err
		}
	}
	next := w.next.Load()
	switch {
	case response.Compacted > next:
		return nil, w.gap(ErrCompacted, "revision %d has been compacted, and the oldest is %d", next, response.Compacted)
	case response.Canceled && strings.Contains(response.CancelReason, "PermissionDenied"):
		return nil, newError(ErrDenied, "the watch of %q was cancelled: %s", w.name, response.CancelReason)
	case response.Canceled, response.Compacted != 0:
		w.t.log.Debug("baton: reopening a cancelled watch", "key", w.name, "reason", response.CancelReason)
		return nil, errReopen
	case response.isProgress():
		w.next.Store(max(next, response.Header.Revision+1))
	}
	w.reached = max(w.reached, response.Header.Revision)
	for _, event := range response.Events {
		if kv := event.KV; kv.Revision >= next {
			events = append(events, KeyEvent{kv.toKeyValue(), event.Type == "DELETE"})
			w.next.Store(kv.Revision + 1)
			w.lastEvent = evidence{read: object{"key": kv.Key, "revision": kv.Revision, "keys_only": true}}
			if event.Type != "DELETE" {
				w.lastEvent.result = []wireKeyValue{{Key: kv.Key, Revision: kv.Revision}}
			}
		}
	}
	return events, nil
}

// probe advances an idle watch. If it fails because of a hung member, the failover breaks the open stream too.
func (w *keyWatch) probe(ctx context.Context) error {
	probing, stop := context.WithTimeout(ctx, probeInterval)
	defer stop()
	for response, err := range w.stream(probing, "\n"+`{"progress_request": {}}`) {
		revision := response.Header.Revision
		switch {
		case err != nil, response.Canceled, response.Compacted != 0:
			return nil
		case len(response.Events) > 0, revision < w.reached, response.Header.Cluster != w.cluster:
			return errReopen
		case revision < w.next.Load():
			// The server ignores a progress request until the store has reached the start revision.
			return nil
		case response.isProgress():
			// The new sample must not come from another history.
			if err := w.verify(ctx); err != nil {
				return err
			}
			w.next.Store(revision + 1)
			w.reached = revision
			_, _ = w.takeSample(probing, revision)
			return nil
		}
	}
	return nil
}

// verify fails unless the cluster still has the history that the watch has seen.
func (w *keyWatch) verify(ctx context.Context) error {
	read := func(body object) (response rangeResponse, err error) {
		_, err = w.t.call(ctx, request{path: "/v3/kv/range", body: body, persistent: true}, &response)
		return response, err
	}
	const reset = "the cluster was reset or restored: "
	switch current, err := read(object{"key": w.keys["key"], "count_only": true}); {
	case err != nil:
		return err
	case current.Header.Cluster != w.cluster:
		return w.gap(ErrClusterReset, reset+"its ID has changed")
	case current.Header.Revision < w.reached:
		return w.gap(ErrClusterReset, reset+"its revision went back from %d to %d", w.reached, current.Header.Revision)
	}
	for _, e := range []evidence{w.sample, w.lastEvent} {
		if e.read == nil {
			continue
		}
		switch past, err := read(e.read); {
		case detailsOf(err).Kind == ErrConflict: // The revision has been compacted.
		case err != nil:
			return err
		case !slices.EqualFunc(past.KVs, e.result, wireKeyValue.sameVersion):
			return w.gap(ErrClusterReset, reset+"the data at revision %d has changed", e.read["revision"])
		}
	}
	return nil
}

func (w *keyWatch) gap(cause error, format string, args ...any) error {
	message := fmt.Sprintf("the watch of %q cannot continue: %s", w.name, fmt.Sprintf(format, args...))
	return &Error{Kind: ErrConflict, Message: message, cause: cause}
}
