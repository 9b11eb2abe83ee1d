package baton

import (
	"cmp"
	"context"
	"iter"
	"time"
)

// Missed selects the ticks that push a job after an outage of the cluster.
type Missed string

// The policies for missed ticks.
const (
	MissedSkip Missed = "SKIP" // The latest tick, if it is at most 30 s late.
	MissedLast Missed = "LAST" // The latest tick.
	MissedAll  Missed = "ALL"  // Every tick, in order.
)

// Overlap selects the effect of a tick whose previous job is still in the queue.
type Overlap string

// The policies for overlapping jobs.
const (
	OverlapAllow     Overlap = "ALLOW"     // The jobs may run concurrently.
	OverlapForbid    Overlap = "FORBID"    // The tick is skipped.
	OverlapSerialize Overlap = "SERIALIZE" // The new job starts after the previous one has ended.
)

// Schedule pushes a job to its queue at each tick. The job's [Job.EnqueuedAt] is the time of the tick.
type Schedule struct {
	// Name is unique within the queue, and must not contain "/".
	Name string
	// Cron is a crontab expression, optionally with a leading field for the seconds, or an alias such as "@daily".
	Cron string
	// TimeZone is the IANA time zone of Cron. Default: UTC.
	TimeZone string
	// Payload is encoded as by [Queue.Push], and is a []byte in a [ScheduleStatus]. Default: empty.
	Payload any
	// Priority is the [Priority] of each job. Default (nil): 1000.
	Priority *int
	// Missed defaults to [MissedLast].
	Missed Missed
	// Overlap defaults to [OverlapAllow].
	Overlap Overlap
	// Tenant and Key are the [Tenant] and the [JobKey] of each job.
	Tenant, Key string
	// Attempts is the [JobAttempts] of each job.
	Attempts int
}

// ScheduleStatus is a stored schedule and its status.
type ScheduleStatus struct {
	Schedule
	Paused bool
	// NextRun is zero if the schedule is paused or has no further tick.
	NextRun time.Time
	// LastRun is zero before the first tick.
	LastRun ScheduleRun
	// LastSuccess is the latest tick whose run succeeded, or zero.
	LastSuccess time.Time
	// Failures counts the failed runs since the last success.
	Failures int
	// Skips counts the consecutive skipped ticks, up to the latest tick.
	Skips int
	// Problem says why the schedule cannot run at present, or is empty.
	Problem string
}

// ScheduleRun is the outcome of a tick.
type ScheduleRun struct {
	Scheduled time.Time
	// JobID is empty if the tick pushed no job.
	JobID string
	// Result is "QUEUED", "RUNNING", "SUCCEEDED", "FAILED", "SKIPPED", "CANCELLED" or "UNKNOWN".
	Result string
	// Detail explains the result, for example with the last error.
	Detail string
}

// scheduleInfo is the message ScheduleInfo.
type scheduleInfo struct {
	Schedule struct {
		wireContent
		Name, Cron  string
		TimeZone    string `json:"time_zone"`
		Priority    *int
		Missed      Missed
		Overlap     Overlap
		Paused      bool
		Tenant, Key string
		Attempts    int
	}
	NextRun int64 `json:"next_run_ms,string"`
	LastRun struct {
		Scheduled           int64 `json:"scheduled_ms,string"`
		Job, Result, Detail string
	} `json:"last_run"`
	LastSuccess     int64 `json:"last_success_ms,string"`
	Failures, Skips int
	Problem         string
}

func (w scheduleInfo) toStatus() ScheduleStatus {
	s, run := w.Schedule, w.LastRun
	status := ScheduleStatus{
		Schedule: Schedule{
			s.Name, s.Cron, s.TimeZone, s.content(), s.Priority, s.Missed,
			cmp.Or(s.Overlap, OverlapAllow), s.Tenant, s.Key, s.Attempts,
		},
		Paused: s.Paused, NextRun: optionalTime(w.NextRun), LastSuccess: optionalTime(w.LastSuccess),
		Failures: w.Failures, Skips: w.Skips, Problem: w.Problem,
	}
	if run.Scheduled != 0 {
		status.LastRun = ScheduleRun{time.UnixMilli(run.Scheduled), run.Job, cmp.Or(run.Result, "UNKNOWN"), run.Detail}
	}
	return status
}

func optionalTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// SetSchedule creates or replaces a schedule. A paused schedule stays paused.
func (q *Queue) SetSchedule(ctx context.Context, s Schedule) (ScheduleStatus, error) {
	if s.Payload == nil {
		s.Payload = ""
	}
	fields, err := NewJob{s.Payload, []PushOption{
		Tenant(s.Tenant), optionalField("key", s.Key), JobAttempts(s.Attempts), optionalField("missed", s.Missed),
	}}.encode()
	if err != nil {
		return ScheduleStatus{}, err
	}
	fields["cron"], fields["time_zone"] = s.Cron, s.TimeZone
	fields["overlap"] = cmp.Or(s.Overlap, OverlapAllow)
	if s.Priority != nil {
		fields["priority"] = *s.Priority
	}
	return q.setSchedule(ctx, s.Name, fields)
}

// PauseSchedule suspends a schedule. Ticks that pass meanwhile push no job.
func (q *Queue) PauseSchedule(ctx context.Context, name string) (ScheduleStatus, error) {
	return q.setSchedule(ctx, name, object{"paused": true})
}

// ResumeSchedule resumes a paused schedule.
func (q *Queue) ResumeSchedule(ctx context.Context, name string) (ScheduleStatus, error) {
	return q.setSchedule(ctx, name, object{"paused": false})
}

func (q *Queue) setSchedule(ctx context.Context, name string, fields object) (ScheduleStatus, error) {
	fields["queue"], fields["name"] = q.name, name
	var info scheduleInfo
	if err := q.callSchedule(ctx, q.c.t.write, "set", object{"schedule": fields}, &info); err != nil {
		return ScheduleStatus{}, err
	}
	return info.toStatus(), nil
}

// DeleteSchedule deletes a schedule, and reports whether it existed. Its jobs stay in the queue.
func (q *Queue) DeleteSchedule(ctx context.Context, name string) (bool, error) {
	var response struct{ Deleted bool }
	err := q.callSchedule(ctx, q.c.t.write, "delete", object{"queue": q.name, "name": name}, &response)
	return response.Deleted, err
}

// Schedules yields the queue's schedules in name order. It reads them in pages, and ends after an error.
func (q *Queue) Schedules(ctx context.Context) iter.Seq2[ScheduleStatus, error] {
	return func(yield func(ScheduleStatus, error) bool) {
		for body := (object{"queue": q.name}); body["after"] != ""; {
			var page struct {
				Schedules []scheduleInfo
				Next      string
			}
			if err := q.callSchedule(ctx, q.c.t.read, "list", body, &page); err != nil {
				yield(ScheduleStatus{}, err)
				return
			}
			for _, info := range page.Schedules {
				if !yield(info.toStatus(), nil) {
					return
				}
			}
			body["after"] = page.Next
		}
	}
}

func (q *Queue) callSchedule(ctx context.Context, send func(context.Context, string, object, any) error, verb string, body object, out any) error {
	// To these calls, an empty name means all queues, or the cron jobs of `batonctl run`.
	if q.name == "" {
		return newError(ErrInvalid, "the queue name must not be empty")
	}
	return send(ctx, "/v1/schedule/"+verb, body, out)
}
