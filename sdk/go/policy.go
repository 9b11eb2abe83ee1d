package baton

import (
	"cmp"
	"context"
	"time"
)

// UnlimitedAttempts is the value of [QueuePolicy.Attempts] with which a job is retried forever.
const UnlimitedAttempts = -1

// QueuePolicy holds the settings that are stored with a queue. A zero value selects the default.
type QueuePolicy struct {
	// Attempts is the number of attempts after which a job is dead-lettered, or
	// [UnlimitedAttempts]. Default: 25.
	Attempts int
	// Backoff is the delay after the first failed attempt. It doubles with each further attempt. Default: 1 s.
	Backoff time.Duration
	// BackoffMax limits the backoff before jitter. Default: 24 hours.
	BackoffMax time.Duration
	// JitterPercent is the random variation of the backoff, from 0 to 100. Default (nil): 25.
	JitterPercent *int
	// TimeLimit is the maximum duration of an attempt. Default: unlimited for [Work].
	TimeLimit time.Duration
	// Capacity is the maximum number of directly pushed jobs that are not dead-lettered. Follow-ups
	// are counted apart: more than this many hold back their source. Default: unlimited.
	Capacity int64
	// DeadRetention is how long a dead-lettered job is kept. Default: until it is revived or discarded.
	DeadRetention time.Duration
	// Concurrency is the maximum number of jobs that all workers together claim at a time. Default: unlimited.
	Concurrency int
	// CompletedRetention is how long an acknowledged job and its output are kept. Default: not at all.
	CompletedRetention time.Duration
	// RateLimit is the maximum number of jobs that all workers together claim per RatePeriod. Default: unlimited.
	RateLimit int
	// RatePeriod is the period of RateLimit. Default: 1 s.
	RatePeriod time.Duration
	// TenantConcurrency is the maximum number of one [Tenant]'s jobs that run at a time. Jobs
	// without a tenant have no limit. Default: unlimited.
	TenantConcurrency int
	// UniqueFor is how long the [JobKey] of an acknowledged job stays in use, so that a repeated
	// push adds nothing. Default: not at all.
	UniqueFor time.Duration
}

type wirePolicy struct {
	Attempts           *int  `json:"attempts,omitempty"`
	Backoff            int64 `json:"backoff_ms,omitempty,string"`
	BackoffMax         int64 `json:"backoff_max_ms,omitempty,string"`
	JitterPercent      *int  `json:"jitter_percent,omitempty"`
	TimeLimit          int64 `json:"time_limit_ms,omitempty"`
	Capacity           int64 `json:"capacity,omitempty,string"`
	DeadRetention      int64 `json:"dead_retention_ms,omitempty,string"`
	Concurrency        int   `json:"concurrency,omitempty"`
	CompletedRetention int64 `json:"completed_retention_ms,omitempty,string"`
	RateLimit          int   `json:"rate_limit,omitempty"`
	RatePeriod         int64 `json:"rate_period_ms,omitempty,string"`
	TenantConcurrency  int   `json:"tenant_concurrency,omitempty"`
	UniqueFor          int64 `json:"unique_for_ms,omitempty,string"`
}

func (p QueuePolicy) toWire() wirePolicy {
	attempts := &p.Attempts
	switch p.Attempts {
	case 0:
		attempts = nil
	case UnlimitedAttempts:
		attempts = new(0)
	}
	return wirePolicy{
		attempts, millis(p.Backoff), millis(p.BackoffMax), p.JitterPercent,
		millis(p.TimeLimit), p.Capacity, millis(p.DeadRetention), p.Concurrency,
		millis(p.CompletedRetention), p.RateLimit, millis(p.RatePeriod), p.TenantConcurrency,
		millis(p.UniqueFor),
	}
}

func (w wirePolicy) toPolicy() QueuePolicy {
	var attempts int
	if w.Attempts != nil {
		attempts = cmp.Or(*w.Attempts, UnlimitedAttempts)
	}
	return QueuePolicy{
		attempts, fromMillis(w.Backoff), fromMillis(w.BackoffMax), w.JitterPercent,
		fromMillis(w.TimeLimit), w.Capacity, fromMillis(w.DeadRetention), w.Concurrency,
		fromMillis(w.CompletedRetention), w.RateLimit, fromMillis(w.RatePeriod), w.TenantConcurrency,
		fromMillis(w.UniqueFor),
	}
}

// SetPolicy stores the settings that are not zero, keeps the others, and returns the whole policy. The policy also applies
// to jobs that are already queued.
func (q *Queue) SetPolicy(ctx context.Context, policy QueuePolicy) (QueuePolicy, error) {
	return q.storePolicy(ctx, policy, false)
}

// ReplacePolicy is like [Queue.SetPolicy], but restores the default of each setting that is zero.
func (q *Queue) ReplacePolicy(ctx context.Context, policy QueuePolicy) (QueuePolicy, error) {
	return q.storePolicy(ctx, policy, true)
}

func (q *Queue) storePolicy(ctx context.Context, policy QueuePolicy, reset bool) (QueuePolicy, error) {
	var response struct{ Policy wirePolicy }
	err := q.c.t.write(ctx, "/v1/queue/policy", object{"queue": q.name, "policy": policy.toWire(), "reset": reset}, &response)
	return response.Policy.toPolicy(), err
}
