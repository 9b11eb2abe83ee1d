package baton

import (
	"context"
	"encoding/json"
	"iter"
	"time"
)

// Queue is a job queue with at-least-once delivery. Consume it with [Work].
type Queue struct {
	c    *Client
	name string
}

// Queue returns the queue with this name. A queue needs no prior creation.
func (c *Client) Queue(name string) *Queue { return &Queue{c, name} }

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

// JobKey sets the deduplication key. Nothing is pushed while the queue has a job with the same key.
func JobKey(key string) PushOption { return func(job object) { job["key"] = key } }

// NewJob is a job for [Queue.PushMany], with the arguments of [Queue.Push].
type NewJob struct {
	Payload any
	Options []PushOption
}

func (j NewJob) encode() (object, error) {
	var data []byte
	switch payload := j.Payload.(type) {
	case string:
		data = []byte(payload)
	case []byte:
		data = payload
	default:
		var err error
		if data, err = json.Marshal(payload); err != nil {
			return nil, newError(ErrInvalid, "cannot encode the payload as JSON: %v", err)
		}
	}
	job := object{"data": data}
	for _, option := range j.Options {
		option(job)
	}
	return job, nil
}

// decodePayload reverses the encoding of [NewJob].
func decodePayload(data []byte, out any) error {
	switch out := out.(type) {
	case *string:
		*out = string(data)
	case *[]byte:
		*out = data
	default:
		if err := json.Unmarshal(data, out); err != nil {
			return newError(ErrInvalid, "cannot decode the payload as JSON: %v", err)
		}
	}
	return nil
}

// Pushed is the result of a push.
type Pushed struct {
	// ID identifies the job within its queue.
	ID string
	// Existed reports that nothing was pushed, because the job with this ID has the same [JobKey].
	Existed bool
}

// Push enqueues a job. A payload of type string or []byte is stored as it is, and any other payload as JSON.
func (q *Queue) Push(ctx context.Context, payload any, options ...PushOption) (Pushed, error) {
	body, err := NewJob{payload, options}.encode()
	if err != nil {
		return Pushed{}, err
	}
	body["queue"] = q.name
	var pushed Pushed
	err = q.c.t.write(ctx, "/v1/queue/push", body, &pushed)
	return pushed, err
}

// PushMany enqueues several jobs in order. It enqueues none if a job is invalid or the queue is too full.
func (q *Queue) PushMany(ctx context.Context, jobs []NewJob) ([]Pushed, error) {
	encoded := make([]object, len(jobs))
	for i, job := range jobs {
		var err error
		if encoded[i], err = job.encode(); err != nil {
			return nil, err
		}
	}
	var response struct{ Jobs []Pushed }
	err := q.c.t.write(ctx, "/v1/queue/push-all", object{"queue": q.name, "jobs": encoded}, &response)
	return response.Jobs, err
}

// Cancel deletes a job in any state, and reports whether it existed. The job's worker loses its claim.
func (q *Queue) Cancel(ctx context.Context, id string) (bool, error) {
	var response struct{ Cancelled int }
	err := q.c.t.write(ctx, "/v1/queue/cancel", object{"queue": q.name, "ids": []string{id}}, &response)
	return response.Cancelled > 0, err
}

// QueueStats counts a queue's jobs by state.
type QueueStats struct {
	Available   int64 // ready to be claimed
	Claimed     int64 // claimed by a worker
	Delayed     int64 // delayed, or in retry backoff
	Blocked     int64 // behind an earlier job of their group
	Dead        int64 // in the dead-letter queue
	IdleWorkers int64 // workers that are waiting for a job
}

// Stats counts the jobs at one revision.
func (q *Queue) Stats(ctx context.Context) (QueueStats, error) {
	var r struct {
		Free, Taken, Delayed, Behind, Dead, Waiting int64 `json:",string"`
	}
	err := q.c.t.read(ctx, "/v1/queue/stats", object{"queue": q.name}, &r)
	return QueueStats{r.Free, r.Taken, r.Delayed, r.Behind, r.Dead, r.Waiting}, err
}

// DeadJob is a job in the dead-letter queue.
type DeadJob struct {
	ID        string
	Data      []byte
	Attempts  int
	LastError string
}

// Dead yields the dead-lettered jobs in ID order. It reads them in pages, and ends after an error.
func (q *Queue) Dead(ctx context.Context) iter.Seq2[DeadJob, error] {
	return func(yield func(DeadJob, error) bool) {
		body := object{"queue": q.name}
		for {
			var page struct{ Jobs []struct{ Job wireJob } }
			if err := q.c.t.read(ctx, "/v1/queue/dead", body, &page); err != nil {
				yield(DeadJob{}, err)
				return
			}
			if len(page.Jobs) == 0 {
				return
			}
			for _, dead := range page.Jobs {
				job := dead.Job
				if !yield(DeadJob{job.ID, job.content(), job.Attempt, job.LastError}, nil) {
					return
				}
				body["after"] = job.ID
			}
		}
	}
}

// Revive requeues dead-lettered jobs with their attempt count reset, and returns how many it found.
func (q *Queue) Revive(ctx context.Context, ids ...string) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	return q.revive(ctx, object{"queue": q.name, "ids": ids})
}

// ReviveAll is [Queue.Revive] for all dead-lettered jobs.
func (q *Queue) ReviveAll(ctx context.Context) (int, error) {
	return q.revive(ctx, object{"queue": q.name, "all": true})
}

func (q *Queue) revive(ctx context.Context, body object) (int, error) {
	var response struct{ Revived int }
	err := q.c.t.write(ctx, "/v1/queue/revive", body, &response)
	return response.Revived, err
}
