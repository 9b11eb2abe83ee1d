package main

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"baton.example/baton"
)

// toBytes decodes a payload, which has one character per byte.
func toBytes(payload string) []byte {
	data := []byte{}
	for _, char := range payload {
		data = append(data, byte(char))
	}
	return data
}

func fromBytes(data []byte) string {
	var payload strings.Builder
	for _, char := range data {
		payload.WriteRune(rune(char))
	}
	return payload.String()
}

func (d *driver) push(ctx context.Context, c command, done event) error {
	options := []baton.PushOption{baton.JobGroup(c.Group), baton.JobKey(c.Key), baton.JobAttempts(c.Attempts)}
	options = append(options, baton.Tenant(c.Tenant), baton.PartOf(c.PartOf), baton.After(c.After))
	if c.AllowDeadParts {
		options = append(options, baton.AllowDeadParts())
	}
	if c.Replace {
		options = append(options, baton.OnDuplicate(baton.DuplicateReplace))
	}
	pushed, err := d.client.Queue(c.Queue).Push(ctx, toBytes(c.Payload), options...)
	done["job"], done["existed"] = pushed.ID, pushed.Existed
	return err
}

func (d *driver) runWorker(ctx context.Context, c command) error {
	handler := func(ctx context.Context, job *baton.Job[[]byte]) error {
		started := event{"job": job.ID, "payload": fromBytes(job.Payload), "attempt": job.Attempt, "last_error": job.LastError}
		started["max_attempts"] = job.MaxAttempts
		if b := job.Batch; b != nil {
			started["batch"] = event{"total": b.Total, "finished": b.Finished, "dead": b.Dead}
		}
		return d.run(c, &work{ctx: ctx, job: job, check: job.Check}, job.Token, started)
	}
	var routes []baton.Route
	for queue := range strings.SplitSeq(c.Queue, ",") {
		routes = append(routes, baton.Route{Queue: queue, Handler: handler})
	}
	report := func(err error) { d.emit(withError(event{"id": c.ID, "event": "error"}, err)) }
	return d.client.WorkQueues(ctx, routes, baton.Concurrency(c.Concurrency), baton.Grace(milliseconds(c.Grace)), baton.OnError(report))
}

var echo = baton.NewHandler(func(_ context.Context, job *baton.Job[any]) error { return job.SetOutput(job.Payload) })

// concludeJob ends a handler as the command finish asks.
func concludeJob(ctx context.Context, job *baton.Job[[]byte], finish command) error {
	if finish.Echo {
		if err := echo(ctx, job); err != nil {
			return err
		}
	}
	if finish.Key != "" {
		job.SetResult(finish.Key, []byte(finish.Value))
	}
	if finish.Queue != "" {
		if err := job.ThenPush(ctx, finish.Queue, toBytes(finish.Payload), baton.PartOf(finish.PartOf)); err != nil {
			return err
		}
	}
	failure := errors.New(cmp.Or(finish.Message, errBoom.Error()))
	return map[string]error{
		"fail":        failure,
		"permanent":   baton.Permanent(failure),
		"postpone":    baton.Postpone(50 * time.Millisecond),
		"unprintable": (*url.Error)(nil),
	}[finish.Outcome]
}
