package baton_test

import (
	"container/list"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"baton.example/baton"
)

// foldedKey encodes distinct map keys as the same text.
type foldedKey struct{ text string }

func (k foldedKey) MarshalText() ([]byte, error) { return []byte(strings.ToLower(k.text)), nil }

type (
	customer struct{ ID int }
	invoice  struct{ ID int }
	named    struct {
		Number int `json:"ID"`
	}
	node struct {
		*node
		Name string
	}
)

func TestAPayloadThatJSONWouldChangeIsRefusedBeforeAnyRequest(t *testing.T) {
	ctx, s := start(t)
	p, items := newProxy(t, s), list.New()
	q := p.client(t, baton.Options{}).Queue("q")
	items.PushBack(1)
	type details struct{ Items [1]map[int]any }
	cycle := map[string]any{}
	cycle["self"] = cycle
	for name, c := range map[string]struct {
		payload       any
		cause, remedy string
	}{
		"invalid UTF-8":             {[]string{"\xff"}, "invalid UTF-8", "[]byte"},
		"invalid UTF-8 in a key":    {map[string]int{"\xff": 1}, "invalid UTF-8", "[]byte"},
		"invalid UTF-8 in raw JSON": {json.RawMessage("\"\xff\""), "invalid UTF-8", "[]byte"},
		"duplicate keys":            {map[foldedKey]int{{"a"}: 1, {"A"}: 2}, "duplicate", "correct the value"},
		"duplicates in raw JSON":    {json.RawMessage(`{"a":1,"a":2}`), "duplicate", "correct the value"},
		"NaN":                       {math.NaN(), "NaN", "correct the value"},
		"an iterator":               {[]any{slices.Values([]int{1})}, "iter.Seq[int]", "slices.Collect"},
		"an error":                  {struct{ Err error }{errors.New("x")}, "errors.errorString", "Error method"},
		"an error without fields":   {context.DeadlineExceeded, "deadlineExceededError", "Error method"},
		"a list":                    {map[string]any{"ids": items}, "list.List", "copy its content"},
		"an embedded list":          {struct{ *list.List }{items}, "no exported fields", "copy its content"},
		"unexported fields":         {struct{ to string }{"ops"}, "no exported fields", "copy its content"},
		"a promoted list": {
			[]struct{ *details }{{}, {&details{[1]map[int]any{{1: items}}}}}, "list.List", "copy its content",
		},
		"a cycle": {cycle, "cycle", "correct the value"},
		"content beside a lock": {&struct {
			sync.Mutex
			to string
		}{to: "ops"}, "no exported fields", "copy its content"},
		"conflicting fields": {struct {
			customer
			invoice
		}{}, `fields named "ID"`, "json tag"},
	} {
		t.Run(name, func(t *testing.T) {
			err := errorOf(q.Push(ctx, c.payload))
			is(t, err, baton.ErrInvalid)
			for _, part := range []string{fmt.Sprintf("%T", c.payload), c.cause, c.remedy} {
				contains(t, err.Error(), part)
			}
			equal(t, p.count("/v1/queue/push"), 0)
		})
	}
}

func TestOtherPayloadsHaveTheFormatOfJSONMarshal(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	for _, payload := range []any{
		nil, struct{}{}, []int(nil), map[string]int(nil), [2]byte{1, 2}, []any{[]byte{255}, "<\u2028\ufffd>"},
		map[string]any{"b": 1.5, "a": time.Second, "c": map[int]struct{}{1: {}}},
		json.RawMessage(`{ "a": "\u0041" }`), json.Number("1e400"), big.NewInt(7), time.Unix(1, 0).UTC(),
		map[netip.Addr]netip.Addr{netip.IPv6Loopback(): {}}, map[time.Time]int{{}: 1},
		node{&node{}, "recursive"},
		&struct {
			sync.Mutex
			time.Duration
			Guard  sync.Mutex
			Count  int   `json:"count,omitempty"`
			Large  int64 `json:",string"`
			hidden int
		}{Large: 1, hidden: 1},
		struct {
			Omitted error `json:"-"`
		}{errors.New("x")},
		struct {
			customer
			invoice
			ID string
		}{},
		struct {
			customer
			invoice
			named
		}{},
	} {
		job := must(q.Job(ctx, must(q.Push(ctx, payload))(t).ID))(t)
		equal(t, string(job.Payload), string(must(json.Marshal(payload))(t)))
	}
}

func TestAPayloadIsAcceptedWhileItsLocksAreHeld(t *testing.T) {
	ctx, s := start(t)
	var mutex sync.Mutex
	var cache struct{ stripes [1]sync.RWMutex }
	var group sync.WaitGroup
	var once sync.Once
	mutex.Lock()
	cache.stripes[0].RLock()
	group.Add(1)
	once.Do(func() {
		ok(t, errorOf(s.Client.Queue("q").Push(ctx, []any{&mutex, &cache, &group, &once})))
	})
}

// callCounter encodes as an empty object, and counts the calls of its marshal method.
type callCounter int

func (c *callCounter) MarshalJSON() ([]byte, error) {
	*c++
	return []byte("{}"), nil
}

func TestAMarshalMethodIsCalledOnce(t *testing.T) {
	ctx, s := start(t)
	for _, sibling := range []any{nil, *big.NewInt(7)} {
		var calls callCounter
		ok(t, errorOf(s.Client.Queue("q").Push(ctx, []any{&calls, sibling})))
		equal(t, calls, 1)
	}
}

func TestAnOpaqueValueIsEncodedByTheMethodOfItsPointer(t *testing.T) {
	ctx, s := start(t)
	q := s.Client.Queue("q")
	pushed := must(q.Push(ctx, struct{ Sum big.Int }{*big.NewInt(7)}))(t)
	equal(t, string(must(q.Job(ctx, pushed.ID))(t).Payload), `{"Sum":7}`)
}
