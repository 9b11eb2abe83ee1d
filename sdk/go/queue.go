package baton

import (
	"context"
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

// Cancel deletes a job in any state, and reports whether it existed. The job's worker loses its claim.
func (q *Queue) Cancel(ctx context.Context, id string) (bool, error) {
	var response struct{ Cancelled int }
	err := q.c.t.write(ctx, "/v1/queue/cancel", object{"queue": q.name, "ids": []string{id}}, &response)
	return response.Cancelled > 0, err
}

// RunNow ends the delay or retry backoff of the given jobs, and returns how many became available.
func (q *Queue) RunNow(ctx context.Context, ids ...string) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	var response struct{ Promoted int }
	err := q.c.t.write(ctx, "/v1/queue/run-now", object{"queue": q.name, "ids": ids}, &response)
	return response.Promoted, err
}

// QueueStats counts a queue's jobs by state.
type QueueStats struct {
	Available   int64 // ready to be claimed
	Claimed     int64 // claimed by a worker
	Delayed     int64 // delayed, or in retry backoff
	Blocked     int64 // waiting for their group or for a set
	Dead        int64 // in the dead-letter queue
	IdleWorkers int64 // workers that are waiting for a job
	Completed   int64 // acknowledged, and kept by [QueuePolicy.CompletedRetention]
}

// wireStats is the message QueueStatsResponse.
type wireStats struct {
	Free, Taken, Delayed, Behind, Dead, Waiting, Completed int64 `json:",string"`
}

func (w wireStats) toStats() QueueStats {
	return QueueStats{w.Free, w.Taken, w.Delayed, w.Behind, w.Dead, w.Waiting, w.Completed}
}

// Stats counts the jobs at one revision.
func (q *Queue) Stats(ctx context.Context) (QueueStats, error) {
	var response wireStats
	err := q.c.t.read(ctx, "/v1/queue/stats", object{"queue": q.name}, &response)
	return response.toStats(), err
}

// QueueInfo has a queue's settings and job counts.
type QueueInfo struct {
	Stats  QueueStats
	Policy QueuePolicy
	Paused bool
	// OldestAge is how long the oldest available job has waited, or 0 if no job is available.
	OldestAge time.Duration
	// HeldBackBy is a queue that this queue's follow-ups have overfilled, or "". The tenants that
	// feed it are slowed until it has room.
	HeldBackBy string
}

// Info returns the queue's policy, pause state and job counts.
func (q *Queue) Info(ctx context.Context) (QueueInfo, error) {
	var r struct {
		Stats      wireStats
		Policy     wirePolicy
		Paused     bool
		OldestAge  int64  `json:"oldest_age_ms,string"`
		HeldBackBy string `json:"held_back_by"`
	}
	err := q.c.t.read(ctx, "/v1/queue/get", object{"queue": q.name}, &r)
	return QueueInfo{
		r.Stats.toStats(), r.Policy.toPolicy(), r.Paused, fromMillis(r.OldestAge), r.HeldBackBy,
	}, err
}

// TenantInfo has a tenant's job counts.
type TenantInfo struct {
	Tenant string
	// Available includes the jobs that [QueuePolicy.TenantConcurrency] holds back.
	Available, Claimed int64
}

// Tenants returns the ten tenants with the most available and claimed jobs, largest first.
func (q *Queue) Tenants(ctx context.Context) (tenants []TenantInfo, err error) {
	var response struct {
		Tenants []struct {
			Tenant             string
			Available, Claimed int64 `json:",string"`
		}
	}
	err = q.c.t.read(ctx, "/v1/queue/get", object{"queue": q.name}, &response)
	for _, each := range response.Tenants {
		tenants = append(tenants, TenantInfo(each))
	}
	return tenants, err
}

// JobSetInfo is a set that a job waits for.
type JobSetInfo struct {
	Name string
	// Parts counts the unfinished parts, including the dead ones.
	Parts, Dead int64
	// WaitingJob is the ID of a job that waits for the set.
	WaitingJob string
	// Total and Finished are as in [BatchOutcome].
	Total, Finished int64
}

// Sets returns up to ten awaited sets: first those with the most dead parts, then the largest.
func (q *Queue) Sets(ctx context.Context) (sets []JobSetInfo, err error) {
	var response struct {
		Sets []struct {
			Name            string
			Parts, Dead     int64  `json:",string"`
			WaitingJob      string `json:"waiting_job"`
			Total, Finished int64  `json:",string"`
		}
	}
	err = q.c.t.read(ctx, "/v1/queue/get", object{"queue": q.name}, &response)
	for _, each := range response.Sets {
		sets = append(sets, JobSetInfo(each))
	}
	return sets, err
}

// Pause stops the delivery of jobs until [Queue.Resume]. Pushes are still accepted, and running jobs can finish.
func (q *Queue) Pause(ctx context.Context) error {
	return q.c.t.write(ctx, "/v1/queue/pause", object{"queue": q.name}, nil)
}

// Resume resumes the delivery of jobs.
func (q *Queue) Resume(ctx context.Context) error {
	return q.c.t.write(ctx, "/v1/queue/resume", object{"queue": q.name}, nil)
}

// JobState is the state of a job.
type JobState string

// The states of a job.
const (
	JobAvailable JobState = "AVAILABLE" // Ready to be claimed.
	JobClaimed   JobState = "CLAIMED"   // Claimed by a worker.
	JobDelayed   JobState = "DELAYED"   // Delayed, postponed, or in retry backoff.
	JobBlocked   JobState = "BLOCKED"   // Waiting for its group or for a set.
	JobDead      JobState = "DEAD"      // In the dead-letter queue.
	JobCompleted JobState = "COMPLETED" // Acknowledged, and kept by [QueuePolicy.CompletedRetention].
)

// checkState rejects a state that the server does not know, and might therefore ignore.
func checkState(state JobState) error {
	switch state {
	case JobAvailable, JobClaimed, JobDelayed, JobBlocked, JobDead, JobCompleted:
		return nil
	}
	return newError(ErrInvalid, "%q is not a valid JobState; use a constant such as JobDead", state)
}

// Purge deletes the jobs in the given states, by default in all except [JobClaimed], and returns how many it deleted. It
// keeps the policy and the schedules. A call that fails may have deleted some jobs.
func (q *Queue) Purge(ctx context.Context, states ...JobState) (int64, error) {
	return q.purge(ctx, object{"queue": q.name}, states)
}

// PurgeTenant is [Queue.Purge] for the jobs of one tenant. An empty name is [ErrInvalid].
func (q *Queue) PurgeTenant(ctx context.Context, tenant string, states ...JobState) (int64, error) {
	return q.purge(ctx, object{"queue": q.name, "tenant": tenant}, states)
}

// PurgeSet is [Queue.Purge] for the parts and the waiting jobs of one batch. An empty name is
// [ErrInvalid].
func (q *Queue) PurgeSet(ctx context.Context, set string, states ...JobState) (int64, error) {
	return q.purge(ctx, object{"queue": q.name, "set": set}, states)
}

func (q *Queue) purge(ctx context.Context, body object, states []JobState) (int64, error) {
	for _, state := range states {
		if err := checkState(state); err != nil {
			return 0, err
		}
		body["states"] = states
	}
	var response struct {
		Purged int64 `json:",string"`
	}
	err := q.bulkWrite(ctx, "/v1/queue/purge", body, &response)
	return response.Purged, err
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

// Revive requeues dead-lettered jobs with their attempt count reset, and returns how many it
// requeued. It skips superseded jobs; see [Queue.ForceRevive].
func (q *Queue) Revive(ctx context.Context, ids ...string) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	return q.revive(ctx, object{"queue": q.name, "ids": ids})
}

// ForceRevive is like [Queue.Revive], but also requeues superseded jobs. Their older payloads then
// run after the newer ones.
func (q *Queue) ForceRevive(ctx context.Context, ids ...string) (int, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	return q.revive(ctx, object{"queue": q.name, "ids": ids, "force": true})
}

// ReviveAll is [Queue.Revive] for all dead-lettered jobs.
func (q *Queue) ReviveAll(ctx context.Context) (int, error) {
	return q.revive(ctx, object{"queue": q.name, "all": true})
}

func (q *Queue) revive(ctx context.Context, body object) (int, error) {
	var response struct{ Revived int }
	err := q.bulkWrite(ctx, "/v1/queue/revive", body, &response)
	return response.Revived, err
}

// bulkWait is the extra time for each attempt of a bulk call. The server responds only after the
// last job, and a retry would count only its own changes.
const bulkWait = 20 * time.Second

func (q *Queue) bulkWrite(ctx context.Context, path string, body object, out any) error {
	_, err := q.c.t.call(ctx, request{path: path, body: body, id: newRequestID(), wait: bulkWait}, out)
	return err
}
