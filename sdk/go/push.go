package baton

import (
	"bytes"
	"context"
	"math"
	"time"
	"unicode/utf8"
)

// A PushOption configures a job.
type PushOption func(object)

// Priority sets the priority, from 0 (first) to 65535 (last). Default: 1000.
func Priority(priority int) PushOption { return func(job object) { job["priority"] = priority } }

// Delay makes the job available only after d. It cannot be combined with [JobGroup].
func Delay(d time.Duration) PushOption {
	return func(job object) { job["delay_ms"] = millis(max(d, 0)) }
}

// JobGroup sets the ordering group. The jobs of a group run one at a time, in push order.
func JobGroup(group string) PushOption { return func(job object) { job["group"] = group } }

// JobKey sets the deduplication key. Nothing is pushed while the queue has a job with the same key; see also [OnDuplicate]
// and [QueuePolicy.UniqueFor].
func JobKey(key string) PushOption { return func(job object) { job["key"] = key } }

// Tenant sets the job's tenant. Within a priority, tenants take turns. A follow-up inherits the
// tenant by default.
func Tenant(tenant string) PushOption { return optionalField("tenant", tenant) }

// PartOf adds the job to the set with this name, in the job's queue. [Queue.PushBatch] creates
// a set.
func PartOf(set string) PushOption { return optionalField("part_of", set) }

// After blocks the job until the set has no unfinished part. Prefer [Queue.PushBatch].
func After(set string) PushOption { return optionalField("after", set) }

// AllowDeadParts lets a job that waits for a set start once every part has finished or is dead. Its
// [Job.Batch] has the counts.
func AllowDeadParts() PushOption { return optionalField("allow_dead_parts", true) }

// DuplicateMode selects the effect of a push whose [JobKey] is in use.
type DuplicateMode string

// The deduplication modes.
const (
	// DuplicateSkip pushes nothing.
	DuplicateSkip DuplicateMode = "SKIP"
	// DuplicateRunAfter pushes nothing unless the existing job is running. The new job then starts after that job has ended.
	DuplicateRunAfter DuplicateMode = "RUN_AFTER"
	// DuplicateReplace is like DuplicateRunAfter, but a job that is still waiting gets the new payload, headers, limits and
	// start time, and its attempts are reset. A running job is superseded: it is deleted however
	// its attempt ends. A dead job is deleted at once.
	DuplicateReplace DuplicateMode = "REPLACE"
)

// OnDuplicate sets the deduplication mode of a push with a [JobKey]. Default: [DuplicateSkip].
func OnDuplicate(mode DuplicateMode) PushOption {
	if mode == DuplicateSkip {
		mode = ""
	}
	return optionalField("on_duplicate", mode)
}

// StartAt makes the job available at t, by the server's clock. A past time means now, and the zero time has no effect. It
// cannot be combined with [Delay] or [JobGroup].
func StartAt(t time.Time) PushOption {
	var ms int64
	if !t.IsZero() {
		// Rounding up keeps the job from starting early.
		ms = max(t.Add(time.Millisecond-1).UnixMilli(), 1)
	}
	return optionalField("start_ms", ms)
}

// JobAttempts sets the number of attempts after which the job is dead-lettered. Unless n is 0, it overrides the worker's
// [Attempts] and the queue's policy.
func JobAttempts(n int) PushOption { return optionalField("attempts", int64(n)) }

// JobTimeLimit sets the maximum duration of each attempt. Unless d is 0, it overrides the worker's [TimeLimit] and the
// queue's policy.
func JobTimeLimit(d time.Duration) PushOption { return optionalField("time_limit_ms", millis(d)) }

// optionalField omits a zero value, which means that the option is not set.
func optionalField[T comparable](name string, value T) PushOption {
	return func(job object) {
		if job[name] = value; value == *new(T) {
			delete(job, name)
		}
	}
}

// NewJob is a job for [Queue.PushMany] or a batch, with the arguments of [Queue.Push].
type NewJob struct {
	Payload any
	Options []PushOption
}

func (j NewJob) encode() (object, error) {
	data, err := encodeContent("payload", j.Payload)
	if err != nil {
		return nil, err
	}
	job := object{"data": data}
	for _, option := range j.Options {
		option(job)
	}
	if n, _ := job["attempts"].(int64); n < 0 || n > math.MaxUint32 {
		return nil, newError(ErrInvalid, "JobAttempts is %d, but must be between 0 and %d", n, uint32(math.MaxUint32))
	}
	if ms, set := job["time_limit_ms"].(int64); set {
		err = checkDuration("JobTimeLimit", fromMillis(ms))
	}
	return job, err
}

// encodeContent encodes a payload or an output. The result may alias value.
func encodeContent(what string, value any) ([]byte, error) {
	switch value := value.(type) {
	case string:
		return []byte(value), nil
	case []byte:
		return value, nil
	}
	data, err := marshalStrictly(value)
	if err != nil {
		return nil, newError(ErrInvalid, "cannot encode the %s of type %T as JSON: %v", what, value, err)
	}
	return data, nil
}

// decodeContent reverses [encodeContent].
func decodeContent(what string, data []byte, out any) error {
	if raw, isRaw := out.(*[]byte); isRaw {
		*raw = data
		return nil
	}
	text, isValid := decodeText(data)
	if !isValid {
		return newError(ErrInvalid, "cannot decode the %s: it is not valid UTF-8; read it as []byte", what)
	}
	if plain, isText := out.(*string); isText {
		*plain = string(text)
	} else if err := unmarshalExactly(text, out); err != nil {
		return newError(ErrInvalid, "cannot decode the %s as JSON: %v", what, err)
	}
	return nil
}

// decodeText drops a byte order mark, and checks for invalid UTF-8, which encoding/json would replace.
func decodeText(data []byte) (text []byte, isValid bool) {
	return bytes.TrimPrefix(data, []byte("\ufeff")), utf8.Valid(data)
}

// Pushed is the result of a push.
type Pushed struct {
	// ID identifies the job within its queue.
	ID string
	// Existed reports that no job was added, because the job with this ID has the same [JobKey].
	Existed bool
}

// Push enqueues a job. A payload of type string or []byte is stored as it is, and any other payload as JSON.
// Push fails with [ErrInvalid], before it sends anything, if JSON would lose content: invalid UTF-8,
// duplicate keys, an iterator, or a struct without exported fields, such as most errors.
//
// A client's pushes that share a [JobGroup] or a [JobKey] take effect in the order of the calls.
func (q *Queue) Push(ctx context.Context, payload any, options ...PushOption) (pushed Pushed, err error) {
	body, err := q.c.encodeJob(ctx, q.name, NewJob{payload, options})
	if err != nil {
		return Pushed{}, err
	}
	push := q.newGroupPush(body, &pushed)
	body["queue"] = q.name
	err = q.pushInOrder(ctx, []object{body}, push, func() error { return q.c.t.write(ctx, "/v1/queue/push", body, &pushed) })
	return pushed, err
}

// orderName returns the name of a job's group or key in the callOrder, or "" if it has none.
func (q *Queue) orderName(job object, field string) string {
	if value, _ := job[field].(string); value != "" {
		return q.name + "/" + field + "/" + value
	}
	return ""
}

// pushInOrder calls send after the earlier pushes that share a group or a key with jobs.
func (q *Queue) pushInOrder(ctx context.Context, jobs []object, push *groupPush, send func() error) error {
	var names []string
	for _, job := range jobs {
		for _, field := range []string{"group", "key"} {
			if name := q.orderName(job, field); name != "" {
				names = append(names, name)
			}
		}
	}
	return q.c.pushOrder.run(ctx, names, push, q.c.t.timeout, send)
}
