package baton

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"
)

// PushedBatch is the result of [Queue.PushBatch].
type PushedBatch struct {
	// Set is the name of the batch's set, for [JobFilter] and [Queue.PurgeSet].
	Set string
	// Parts and Then have one result for each part and each waiting job.
	Parts, Then []Pushed
}

// BatchOutcome counts the parts of the set that a job waits for. The counts are final once the job is
// released.
type BatchOutcome struct{ Total, Finished, Dead int64 }

// wireBatch is the message BatchOutcome.
type wireBatch struct {
	Total, Finished, Dead int64 `json:",string"`
}

func (w *wireBatch) toOutcome() *BatchOutcome { return (*BatchOutcome)(w) }

// PushBatch enqueues parts, and the jobs in then, which start once no part is unfinished. There may
// be no parts. A dead part blocks a waiting job that lacks [AllowDeadParts], until it is revived or
// deleted by ID. PushBatch fails with [ErrInvalid] if then is empty, or if a job has [PartOf] or [After].
//
// The batch is admitted and sent as in [Queue.PushMany], and the waiting jobs go last. With a
// [*PartlyPushedError], PushBatch returns the set and the results so far. Give each job a [JobKey] to
// make the call safe to repeat: it then adds no job that is unfinished, or within [QueuePolicy.UniqueFor].
func (q *Queue) PushBatch(ctx context.Context, parts, then []NewJob) (PushedBatch, error) {
	set, jobs, err := q.c.encodeBatch(ctx, q.name, parts, then)
	if err != nil {
		return PushedBatch{}, err
	}
	pushed, err := q.pushMany(ctx, jobs)
	n := min(len(parts), len(pushed))
	return PushedBatch{set, pushed[:n:n], pushed[n:]}, err
}

// ThenPushBatch is like [Queue.PushBatch], but adds the jobs as follow-ups, and returns the name of
// their set. The rules and limits of [Job.ThenPush] apply. A call that fails adds no follow-up.
func (j *Job[T]) ThenPushBatch(
	ctx context.Context, queue string, parts, then []NewJob,
) (set string, err error) {
	c := j.claim
	if c == nil {
		return "", nil
	}
	queue = cmp.Or(queue, c.id.Queue)
	set, jobs, err := c.source.c.encodeBatch(ctx, queue, parts, then)
	if err == nil {
		err = c.addFollowUps(queue, j.Headers(), jobs...)
	}
	if err != nil {
		return "", err
	}
	return set, nil
}

// encodeBatch puts the waiting jobs last, so that none starts before the last part is pushed.
func (c *Client) encodeBatch(
	ctx context.Context, queue string, parts, then []NewJob,
) (set string, jobs []object, err error) {
	if len(then) == 0 {
		return "", nil, newError(ErrInvalid,
			"then must not be empty: a batch needs a job that waits for its parts")
	}
	if jobs, err = c.encodeJobs(ctx, queue, slices.Concat(parts, then)); err != nil {
		return "", nil, err
	}
	set = setName(jobs[len(parts):])
	for i, job := range jobs {
		switch {
		case job["part_of"] != nil || job["after"] != nil:
			return "", nil, newError(ErrInvalid,
				"a job of a batch must not have PartOf or After: the batch names its own set")
		case i < len(parts):
			job["part_of"] = set
		default:
			job["after"], job["allow_empty_set"] = set, true
		}
	}
	return set, jobs, nil
}

// setName prefers the first key to a random name, because a repeated batch must name the same set.
func setName(waiting []object) string {
	for _, job := range waiting {
		if key, _ := job["key"].(string); key != "" {
			return key
		}
	}
	var random [16]byte
	_, _ = rand.Read(random[:]) // It never fails.
	return hex.EncodeToString(random[:])
}
