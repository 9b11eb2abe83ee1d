package baton

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// watchSilenceMax is the silence after which a watch reopens its stream. A member sends a progress notification about every
	// 2 s.
	watchSilenceMax = 6 * time.Second
	// watchKeepalive leaves the detection of silence to the watch, whose timeout grows.
	watchKeepalive = 10 * time.Minute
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
		w := &keyWatch{t: c.t, name: name, keys: keys, silenceMax: watchSilenceMax}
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
	reached     int64
	cluster     string
	incarnation string
	silenceMax  time.Duration
}

// nextRevision is the first revision whose events have not been received. Each stream that opens sends its current value.
type nextRevision struct{ atomic.Int64 }

func (n *nextRevision) MarshalJSON() ([]byte, error) {
	return strconv.AppendInt(nil, n.Load(), 10), nil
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
	err := w.verify(ctx)
	w.next.Store(cmp.Or(from, w.reached+1))
	return err
}

func (w *keyWatch) stream(ctx context.Context) iter.Seq2[watchResponse, error] {
	create := object{"start_revision": &w.next, "progress_notify": true}
	maps.Copy(create, w.keys)
	req := request{path: "/v3/watch", body: object{"create_request": create}, persistent: true}
	return stream[watchResponse](ctx, w.t, req, watchKeepalive)
}

// follow yields events until the consumer stops, and then returns nil.
func (w *keyWatch) follow(ctx context.Context, yield func(KeyEvent, error) bool) error {
	reading, stop := context.WithCancel(ctx)
	defer stop()
	responses, failed := make(chan watchResponse), make(chan error, 1)
	go func() {
		for response, err := range w.stream(reading) {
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
	for silence := (<-chan time.Time)(nil); ; silence = time.After(w.silenceMax) {
		var events []KeyEvent
		var err error
		select {
		case err = <-failed:
		case response := <-responses:
			events, err = w.apply(ctx, response)
		case <-silence:
			// A large response on a slow link looks like silence.
			w.silenceMax *= 2
			err = errReopen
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
		w.silenceMax = watchSilenceMax
	}
	w.reached = max(w.reached, response.Header.Revision)
	for _, event := range response.Events {
		if kv := event.KV; kv.Revision >= next {
			events = append(events, KeyEvent{kv.toKeyValue(), event.Type == "DELETE"})
			w.next.Store(kv.Revision + 1)
		}
	}
	return events, nil
}

// verify records the cluster's identity, and fails if the cluster lacks the history that the watch has seen.
func (w *keyWatch) verify(ctx context.Context) error {
	var capabilities struct {
		Incarnation string `json:"cluster_incarnation"`
	}
	var current rangeResponse
	hasStarted := w.reached > 0
	_, err := w.t.call(ctx, request{path: capabilitiesPath, body: object{}, persistent: hasStarted}, &capabilities)
	if err == nil {
		body := object{"key": w.keys["key"], "count_only": true}
		_, err = w.t.call(ctx, request{path: "/v3/kv/range", body: body, persistent: hasStarted}, &current)
	}
	const reset = "the cluster was reset or restored: "
	switch {
	case err != nil:
		return err
	case hasStarted && capabilities.Incarnation != w.incarnation:
		return w.gap(ErrClusterReset, reset+"its incarnation has changed")
	case hasStarted && current.Header.Cluster != w.cluster:
		return w.gap(ErrClusterReset, reset+"its ID has changed")
	case current.Header.Revision < w.reached:
		return w.gap(ErrClusterReset, reset+"its revision went back from %d to %d", w.reached, current.Header.Revision)
	}
	w.cluster, w.incarnation, w.reached = current.Header.Cluster, capabilities.Incarnation, current.Header.Revision
	return nil
}

func (w *keyWatch) gap(cause error, format string, args ...any) error {
	message := fmt.Sprintf("the watch of %q cannot continue: %s", w.name, fmt.Sprintf(format, args...))
	return &Error{Kind: ErrConflict, Message: message, cause: cause}
}
