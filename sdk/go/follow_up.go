package baton

import (
	"bytes"
	"cmp"
	"context"
)

const (
	followUpsMax = 1000
	// followUpBytesMax leaves room for the output and the results within the server's default request limit of 1.5 MiB.
	followUpBytesMax = 1 << 20
	// followUpOverhead covers the numeric fields and the framing of one follow-up.
	followUpOverhead = 128
)

// followUps are the jobs to push with an acknowledgement.
type followUps struct {
	jobs  []object
	bytes int
}

// ThenPush adds a follow-up: a job that is pushed atomically with the acknowledgement of this job, and thus exactly once.
// Nothing is pushed if the attempt fails or the claim is lost. If the server refuses a follow-up, the attempt fails
// with that reason. No capacity or quota refuses a follow-up: the server slows this job's queue
// instead.
//
// An empty queue name means the job's own queue. The other arguments are as for [Queue.Push], and the worker's client applies
// its push middleware. The follow-up inherits the headers traceparent, tracestate and baggage unless it has its own.
//
// ThenPush does no IO. It fails with [ErrInvalid] beyond 1000 follow-ups or 1 MiB in total, and with [ErrLost] after the
// handler has returned. It does nothing for a Job that a test has constructed.
func (j *Job[T]) ThenPush(ctx context.Context, queue string, payload any, options ...PushOption) error {
	c := j.claim
	if c == nil {
		return nil
	}
	queue = cmp.Or(queue, c.id.Queue)
	job, err := c.source.c.encodeJob(ctx, queue, NewJob{payload, options})
	if err != nil {
		return err
	}
	return c.addFollowUps(queue, j.Headers(), job)
}

// addFollowUps adds all of the jobs or none, because the handler may ignore the error and succeed.
func (c *claim) addFollowUps(queue string, parentHeaders map[string]string, jobs ...object) error {
	added := make([]object, len(jobs))
	for i, job := range jobs {
		// The caller may reuse its buffer before the acknowledgement.
		job["data"] = bytes.Clone(job["data"].([]byte))
		inheritTrace(headersOf(job), parentHeaders)
		added[i] = object{"queue": queue, "job": job}
		if err := checkText("follow-up", added[i]); err != nil {
			return err
		}
	}
	return c.amend(func() error { return c.followUps.add(added) })
}

// inheritTrace copies the W3C headers that a follow-up lacks from its parent.
func inheritTrace(headers, parent map[string]string) {
	names := []string{"baggage"}
	// A tracestate is valid only with its traceparent.
	if _, own := headers["traceparent"]; !own {
		names = append(names, "traceparent", "tracestate")
	}
	for _, name := range names {
		if _, own := headers[name]; !own && parent[name] != "" {
			headers[name] = parent[name]
		}
	}
}

func (f *followUps) add(added []object) error {
	const remedy = "push one follow-up whose handler pushes the rest"
	total := f.bytes
	for _, followUp := range added {
		total += followUpOverhead + contentSize(followUp)
	}
	switch {
	case len(f.jobs)+len(added) > followUpsMax:
		return newError(ErrInvalid, "a job must have at most %d follow-ups; %s", followUpsMax, remedy)
	case total > followUpBytesMax:
		return newError(ErrInvalid, "the follow-ups would have %d bytes, but must have at most %d; use smaller payloads, or %s", total, followUpBytesMax, remedy)
	}
	f.jobs, f.bytes = append(f.jobs, added...), total
	return nil
}

// contentSize returns the total length of the payloads, names and headers in a request.
func contentSize(value any) (size int) {
	switch value := value.(type) {
	case string:
		return len(value)
	case []byte:
		return len(value)
	case map[string]string:
		for name, text := range value {
			size += len(name) + len(text)
		}
	case object:
		for _, member := range value {
			size += contentSize(member)
		}
	}
	return size
}
