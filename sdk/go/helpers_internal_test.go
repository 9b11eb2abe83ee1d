package baton

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestOnlyAnIntegerThatAFloatWouldChangeIsANumber(t *testing.T) {
	type embedded struct{ Inner []any }
	type payload struct {
		embedded
		ID    int64
		Extra map[string]any
	}
	var got payload
	text := `{"Inner": [1, 1e300, 1152921504606846976], "ID": 9007199254740993, "Extra": {"a": {"b": 0.5, "c": 9007199254740993}}}`
	want := payload{
		embedded{[]any{1.0, 1e300, json.Number("1152921504606846976")}}, 9007199254740993,
		map[string]any{"a": map[string]any{"b": 0.5, "c": json.Number("9007199254740993")}},
	}
	if err := unmarshalExactly([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, %v", got, err)
	}
}

type panicsWithItself struct{}

func (p panicsWithItself) Error() string { panic(p) }

func TestAnErrorThatPanicsWithItselfCanBeReported(t *testing.T) {
	for _, err := range []error{printable(panicsWithItself{}), crashError(panicsWithItself{})} {
		if !strings.Contains(err.Error(), "panicsWithItself") {
			t.Errorf("got %v", err)
		}
	}
}

func TestEveryIntegerSurvivesARoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 10_000 {
		text := "[" + strconv.FormatInt(int64(random.Uint64())>>random.IntN(20), 10) + "]"
		var value any
		err := unmarshalExactly([]byte(text), &value)
		if encoded, _ := json.Marshal(value); err != nil || string(encoded) != text {
			t.Fatalf("%s became %s, %v", text, encoded, err)
		}
	}
}

type selfWrappingError struct{}

func (e selfWrappingError) Error() string { return "again" }
func (e selfWrappingError) Unwrap() error { return e }

func TestOnlyAnErrorThatCannotBeInspectedIsReplaced(t *testing.T) {
	var typedNil *url.Error
	for _, err := range []error{typedNil, fmt.Errorf("wrapped: %w", typedNil), Permanent(typedNil), selfWrappingError{}} {
		if safe := printable(err); errors.Is(safe, ErrLost) || errors.Unwrap(safe) != nil {
			t.Errorf("%T became %v", err, safe)
		}
	}
	if err := errors.Join(ErrLost, ErrBusy); printable(err) != err {
		t.Error("an ordinary error was replaced")
	}
}

func TestTheRetryDelayDoublesUpToALimitAndStartsOverAfterAQuietMinute(t *testing.T) {
	r := &retries{c: &Client{}}
	expect := func(milliseconds int64) {
		t.Helper()
		limit := fromMillis(milliseconds)
		if r.fail(ErrDenied); r.limit != limit || r.delay() < limit/2 || r.delay() > limit {
			t.Fatalf("the limit is %v and the delay %v, want a limit of %v", r.limit, r.delay(), limit)
		}
	}
	for _, limit := range []int64{400, 800, 1600, 3200, 5000, 5000} {
		expect(limit)
	}
	r.failedAt = now().add(-stableAfter)
	expect(400)
}

func TestOnlyTheLatestWarningsAreRemembered(t *testing.T) {
	var w warnings
	for i := range warningsMax + 1 {
		w.add(strconv.Itoa(i))
	}
	if w.add("1") || !w.add("0") {
		t.Errorf("the %d texts begin with %q", len(w.recent), w.recent[0])
	}
}

func TestACallWaitsForTheEarlierOnesWithItsNameEvenIfOneGivesUp(t *testing.T) {
	var order callOrder
	first := order.join([]string{"a", "b", "a"}, nil)
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	if err := order.run(cancelled, []string{"b"}, nil, time.Hour, func() error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("a blocked call ended with %v", err)
	}
	third := order.join([]string{"b", "c"}, nil)
	if first.blockers != 0 || third.blockers != 1 {
		t.Errorf("the calls have %d and %d blockers", first.blockers, third.blockers)
	}
	order.leave(first, nil)
	<-third.ready
	if order.leave(third, nil); len(order.queues) != 0 {
		t.Errorf("the queues %v remain", order.queues)
	}
}
