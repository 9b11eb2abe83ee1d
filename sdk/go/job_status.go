package baton

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"
)

// JobInfo is a job and its status. Fields without a comment are as in [Job].
type JobInfo struct {
	ID    string
	State JobState
	// Payload is empty for a completed job whose payload exceeded 64 KiB.
	Payload    []byte
	Headers    map[string]string
	Group, Key string
	Priority   int
	// Attempt is the number of attempts that have started.
	Attempt   int
	LastError string
	// Failures has the last five failed attempts, oldest first.
	Failures   []JobFailure
	EnqueuedAt time.Time
	// DueAt is when a delayed job becomes available. It is zero in other states, and for a suspect
	// or a successor that is waiting.
	DueAt time.Time
	// FinishedAt is when the job was completed or dead-lettered, and is otherwise zero.
	FinishedAt time.Time
	// Worker is the [Options.Label] of the worker that has claimed the job.
	Worker string
	// Progress is the last [Job.ReportProgress] of a claimed job.
	Progress JobProgress
	// Output is the encoded [Job.SetOutput] of a completed job, or nil.
	Output []byte
	// FollowUps lists the jobs that were pushed with the acknowledgement of a completed job.
	FollowUps []JobRef

	Tenant, PartOf, After string
	// Superseded reports that the job is dead, and that a newer job with its key has been pushed.
	// See [Queue.ForceRevive].
	Superseded bool
	// Batch is nil unless the job waits or has waited for a set.
	Batch *BatchOutcome
}

// JobFailure is a failed or abandoned attempt.
type JobFailure struct {
	Attempt int
	Error   string
	// StackTrace is empty unless the worker sent one.
	StackTrace string
	FailedAt   time.Time
	Worker     string
}

// JobRef identifies a job.
type JobRef struct{ Queue, ID string }

// wireJobInfo is the message JobInfo.
type wireJobInfo struct {
	Job       wireJob
	State     JobState
	Priority  int
	Due       int64 `json:"due_ms,string"`
	Died      int64 `json:"died_ms,string"`
	Completed int64 `json:"completed_ms,string"`
	Worker    string
	Progress  JobProgress
	Output    *wireContent
	FollowUps []JobRef `json:"follow_ups"`
	Failures  []struct {
		Attempt       int
		Error, Worker string
		StackTrace    string `json:"stack_trace"`
		Failed        int64  `json:"failed_ms,string"`
	}
}

func (w wireJobInfo) toInfo() JobInfo {
	job := w.Job
	info := JobInfo{
		ID: job.ID, State: w.State, Payload: job.content(), Headers: job.Headers, Group: job.Group, Key: job.Key, Priority: w.Priority,
		Attempt: job.Attempt, LastError: job.LastError, Worker: w.Worker, Progress: w.Progress, FollowUps: w.FollowUps,
		EnqueuedAt: optionalTime(job.Enqueued), DueAt: optionalTime(w.Due), FinishedAt: optionalTime(cmp.Or(w.Completed, w.Died)),
		Tenant: job.Tenant, PartOf: job.PartOf, After: job.After, Superseded: job.Superseded,
		Batch: job.Batch.toOutcome(),
	}
	if w.Output != nil {
		info.Output = w.Output.content()
	}
	for _, f := range w.Failures {
		info.Failures = append(info.Failures, JobFailure{f.Attempt, f.Error, f.StackTrace, optionalTime(f.Failed), f.Worker})
	}
	return info
}

// Job returns a job in any state. It fails with [ErrNotFound] if the job was cancelled or never pushed, or was acknowledged
// and is not kept by [QueuePolicy.CompletedRetention].
func (q *Queue) Job(ctx context.Context, id string) (JobInfo, error) {
	return q.lookUp(ctx, id, request{path: "/v1/queue/job", body: object{"queue": q.name, "id": id}})
}

func (q *Queue) lookUp(ctx context.Context, id string, req request) (JobInfo, error) {
	var response wireJobInfo
	_, err := q.c.t.call(ctx, req, &response)
	if e := detailsOf(err); e.Kind == ErrNotFound {
		e.Message = fmt.Sprintf("queue %q has no job %q; an acknowledged job is kept only for the policy's CompletedRetention", q.name, id)
		return JobInfo{}, &e
	}
	if err != nil {
		return JobInfo{}, err
	}
	return response.toInfo(), nil
}

// JobFilter selects the jobs of [Queue.Jobs].
type JobFilter struct {
	// State defaults to [JobAvailable].
	State JobState
	// Error, unless empty, is text that the job's last error must contain, ignoring case.
	Error string
	// Tenant, unless empty, selects the jobs of one tenant.
	Tenant string
	// Set, unless empty, selects the parts and the waiting jobs of one batch.
	Set string
}

// Jobs yields the jobs that match filter. It reads them in pages, which are not one snapshot, and ends after an error.
func (q *Queue) Jobs(ctx context.Context, filter JobFilter) iter.Seq2[JobInfo, error] {
	return func(yield func(JobInfo, error) bool) {
		state := cmp.Or(filter.State, JobAvailable)
		body := object{"queue": q.name, "state": state, "error": filter.Error}
		optionalField("tenant", filter.Tenant)(body)
		optionalField("set", filter.Set)(body)
		err := checkState(state)
		for err == nil && body["after"] != "" {
			var page struct {
				Jobs []wireJobInfo
				Next string
			}
			if err = q.c.t.read(ctx, "/v1/queue/jobs", body, &page); err != nil {
				break
			}
			for _, info := range page.Jobs {
				if !yield(info.toInfo(), nil) {
					return
				}
			}
			body["after"] = page.Next
		}
		if err != nil {
			yield(JobInfo{}, err)
		}
	}
}

// Wait waits until a job is completed, and decodes its [Job.SetOutput] into the pointer output, like a payload. It decodes
// nothing if output is nil or the job has none. The queue's policy must have a [QueuePolicy.CompletedRetention].
//
// Wait outlasts retries and outages. It fails with [ErrJobDead] if the job is dead-lettered, with [ErrNotFound] like
// [Queue.Job], and with [ErrBusy] at the deadline of ctx.
func (q *Queue) Wait(ctx context.Context, id string, output any) error {
	body := object{"queue": q.name, "id": id, "wait_ms": millis(longPoll)}
	req := request{path: "/v1/queue/wait", body: body, lane: laneLong, wait: longPoll, persistent: true}
	var err error
	for err == nil {
		var info JobInfo
		switch info, err = q.lookUp(ctx, id, req); {
		case info.State == JobDead:
			return newError(ErrJobDead, "job %q of queue %q failed in attempt %d: %s", id, q.name, info.Attempt, info.LastError)
		case info.State != JobCompleted:
		case output == nil || info.Output == nil:
			return nil
		default:
			return decodeContent("output", info.Output, output)
		}
	}
	return waitError(err, "job %q of queue %q has not finished in time", id, q.name)
}
