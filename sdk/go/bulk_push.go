package baton

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	// batchBytesMax is the JSON size of the largest batch that is not split. Decoded, it fits the server's default request limit.
	batchBytesMax = 2 << 20
	// partBytesMax is below the default request limits of the server (1.5 MiB) and of nginx (1 MiB).
	partBytesMax = 1_000_000
	partJobsMax  = 10_000
)

// PartlyPushedError means that [Queue.PushMany] or [Queue.PushBatch] failed after it had pushed
// some of its jobs.
type PartlyPushedError struct {
	// Pushed has the results of the first jobs, which were pushed.
	Pushed []Pushed
	// Uncertain is the number of jobs after those that may or may not have been pushed. The remaining ones were not.
	Uncertain int

	total int
	cause error
}

// Error returns the counts and the cause.
func (e *PartlyPushedError) Error() string {
	rest := "the rest were not"
	if e.Uncertain > 0 {
		rest = fmt.Sprintf("the next %d may have been", e.Uncertain)
	}
	return fmt.Sprintf("baton: the first %d of %d jobs were pushed, and %s: %v", len(e.Pushed), e.total, rest, e.cause)
}

// Unwrap returns the error of the part that failed.
func (e *PartlyPushedError) Unwrap() error { return e.cause }

// PushMany enqueues any number of jobs in order. A batch of up to 2 MiB of JSON, which is about 1.5 MiB of payloads, is one
// request. A larger batch, or one that is refused for its size, is sent in parts of at most 10,000 jobs and 1 MB of JSON. The
// queue's capacity admits or refuses the whole list, and a request enqueues nothing if one of its
// jobs is invalid. If a part other than the first fails, as in an outage, PushMany
// returns the results so far and a [*PartlyPushedError].
func (q *Queue) PushMany(ctx context.Context, jobs []NewJob) (pushed []Pushed, err error) {
	bodies, err := q.c.encodeJobs(ctx, q.name, jobs)
	if err != nil {
		return nil, err
	}
	return q.pushMany(ctx, bodies)
}

func (c *Client) encodeJobs(ctx context.Context, queue string, jobs []NewJob) ([]object, error) {
	bodies := make([]object, len(jobs))
	for i, job := range jobs {
		var err error
		if bodies[i], err = c.encodeJob(ctx, queue, job); err != nil {
			return nil, err
		}
	}
	return bodies, nil
}

func (q *Queue) pushMany(ctx context.Context, bodies []object) (pushed []Pushed, err error) {
	encoded := make([]json.RawMessage, len(bodies))
	for i, body := range bodies {
		if encoded[i], err = encode(body); err != nil {
			return nil, err
		}
	}
	err = q.pushInOrder(ctx, bodies, nil, func() (err error) {
		pushed, err = q.pushParts(ctx, encoded)
		return err
	})
	return pushed, err
}

func (q *Queue) pushParts(ctx context.Context, jobs []json.RawMessage) ([]Pushed, error) {
	rest, size := jobs, 0
	for _, job := range jobs {
		size += len(job) + len(",")
	}
	var pushed []Pushed
	for split := size > batchBytesMax; ; {
		part := rest
		if split {
			part = firstPart(rest)
		}
		body := object{"queue": q.name, "jobs": part}
		// The first request reserves nothing, but is refused unless the whole list fits.
		if len(rest) < len(jobs) {
			body["admitted"] = true
		}
		if len(part) < len(rest) {
			body["remaining"] = len(rest) - len(part)
		}
		var response struct{ Jobs []Pushed }
		if err := q.c.t.write(ctx, "/v1/queue/push-all", body, &response); err != nil {
			if !split && isTooLarge(err) && len(firstPart(rest)) < len(rest) {
				split = true
				continue
			}
			if len(pushed) == 0 {
				return nil, err
			}
			partial := &PartlyPushedError{Pushed: pushed, total: len(jobs), cause: err}
			if detailsOf(err).inDoubt {
				partial.Uncertain = len(part)
			}
			return pushed, partial
		}
		pushed = append(pushed, response.Jobs...)
		if rest = rest[len(part):]; len(rest) == 0 {
			return pushed, nil
		}
	}
}

// isTooLarge reports whether a proxy or the server has refused a request for its size, which has no reason of its own.
func isTooLarge(err error) bool {
	texts := []string{"HTTP status 413", "request body exceeds the limit", "request is too large"}
	return errors.Is(err, ErrInvalid) &&
		slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(err.Error(), text) })
}

// firstPart returns the jobs of the next request. A job above the size of a part gets a part of its own, and the server decides
// whether it is too large.
func firstPart(jobs []json.RawMessage) []json.RawMessage {
	size := 0
	for i, job := range jobs {
		if size += len(job) + len(","); i == partJobsMax || i > 0 && size > partBytesMax {
			return jobs[:i]
		}
	}
	return jobs
}
