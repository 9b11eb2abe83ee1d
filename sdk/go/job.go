package baton

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"time"
)

// Job is a claimed job with a payload of type T.
type Job[T any] struct {
	// Payload is the job's content. It is decoded from JSON unless T is string or []byte.
	Payload T
	// Queue is the name of the job's queue.
	Queue string
	// ID identifies the job within its queue.
	ID string
	// Token is the fencing token of the claim. Each attempt has a higher one.
	Token int64
	// Attempt is the number of this attempt, starting at 1.
	Attempt int
	// MaxAttempts is the number of the last attempt, from [JobAttempts], [Attempts] or the queue's
	// policy. It is 0 if attempts are unlimited.
	MaxAttempts int
	// LastError is the reason that the previous attempt failed, or "".
	LastError string
	// Group and Key are the values of [JobGroup] and [JobKey].
	Group, Key string
	// Tenant, PartOf and After are the values of [Tenant], [PartOf] and [After].
	Tenant, PartOf, After string
	// Batch is nil unless the job has waited for a set.
	Batch *BatchOutcome
	// EnqueuedAt is when the job was pushed. For the job of a [Schedule] it is the tick, however late the job runs. It is zero
	// if the producer did not record the time.
	EnqueuedAt time.Time

	// headers is a pointer, so that a Job is comparable if T is.
	headers *map[string]string
	claim   *claim
}

// Headers returns the values of [Header] and of the push middleware. The map is never nil, and every call returns the same
// one, so middleware or a test that has constructed the Job can add to it.
func (j *Job[T]) Headers() map[string]string {
	if j.headers == nil {
		j.headers = &map[string]string{}
	}
	return *j.headers
}

// Check returns an error that matches [ErrLost] if the handler should stop: after a loss of the claim, the time limit, or
// the grace period of a stopping worker. Like [Hold.Check], it reads the clock. It returns nil for a Job that a test has
// constructed.
func (j *Job[T]) Check() error {
	if j.claim == nil {
		return nil
	}
	return j.claim.check()
}

// TimeLeft returns the time until the claim is lost, like [Hold.TimeLeft]. The job's time limit caps it. It is the maximum
// duration for a Job that a test has constructed.
func (j *Job[T]) TimeLeft() time.Duration {
	if j.claim == nil {
		return math.MaxInt64
	}
	return j.claim.timeLeft()
}

// SetResult adds a key to write atomically with the acknowledgement. Nothing is written if the attempt fails or the claim
// is lost.
func (j *Job[T]) SetResult(key string, value []byte) {
	if j.claim == nil {
		return
	}
	j.claim.s.lock()
	defer j.claim.s.unlock()
	if j.claim.results == nil {
		j.claim.results = map[string][]byte{}
	}
	j.claim.results[key] = bytes.Clone(value)
}

const outputBytesMax = 64 << 10

// SetOutput sets the job's result for [Queue.Wait] and [Queue.Job]. It is encoded like a payload, is stored with the
// acknowledgement, and is dropped unless the queue's policy retains the job. SetOutput fails with
// [ErrInvalid] above 64 KiB, and with [ErrLost] after the handler has returned.
func (j *Job[T]) SetOutput(value any) error {
	data, err := encodeContent("output", value)
	switch {
	case len(data) > outputBytesMax:
		return newError(ErrInvalid, "the output has %d bytes, but must have at most %d; store it elsewhere and output a reference", len(data), outputBytesMax)
	case err != nil || j.claim == nil:
		return err
	}
	return j.claim.amend(func() error {
		j.claim.output = append([]byte{}, data...)
		return nil
	})
}

// wireJob is the message Job.
type wireJob struct {
	wireContent
	ID, Group, Key string
	Token          int64 `json:"fencing_token,string"`
	Attempt        int
	LastError      string `json:"last_error"`
	Enqueued       int64  `json:"enqueued_ms,string"`
	MaxAttempts    int    `json:"max_attempts"`
	TimeLimit      int64  `json:"time_limit_ms"`
	Headers        map[string]string
	Isolated       bool
	Isolation      int64 `json:"isolation_ms"`
	Exclusive      bool
	Tenant, After  string
	PartOf         string `json:"part_of"`
	Superseded     bool
	Batch          *wireBatch
}

// wireContent is a payload, which the server returns as text if it is valid UTF-8.
type wireContent struct {
	Text string
	Data []byte
}

func (w wireContent) content() []byte {
	if w.Data != nil {
		return w.Data
	}
	return []byte(w.Text)
}

// retryOverride is a handler's error that overrides the queue's retry policy.
type retryOverride struct {
	error
	permanent, postponed bool
	delay                time.Duration
}

func (o *retryOverride) Unwrap() error { return o.error }

var errNoReason = errors.New("the handler gave no reason")

// Permanent wraps the error of a handler, so that the job is dead-lettered without further attempts.
func Permanent(err error) error {
	return &retryOverride{error: cmp.Or(err, errNoReason), permanent: true}
}

// RetryIn wraps the error of a handler, so that the next attempt follows after delay instead of the queue's backoff.
func RetryIn(delay time.Duration, err error) error {
	return &retryOverride{error: cmp.Or(err, errNoReason), delay: max(delay, 0)}
}

// ErrPostponed matches the result of [Postpone], so that middleware can tell it from a failure.
var ErrPostponed = errors.New("the job is postponed")

// Postpone returns an error with which a handler puts its job back for delay. Unlike [RetryIn], it does not use an attempt,
// and is not reported as a failure.
func Postpone(delay time.Duration) error {
	// Without a delay, the job would keep its position and be claimed again at once.
	return &retryOverride{error: ErrPostponed, postponed: true, delay: max(delay, time.Millisecond)}
}

// overrideOf returns the outermost override in the error of a handler, or nil.
func overrideOf(err error) (override *retryOverride) {
	errors.As(err, &override)
	return override
}
