package baton

import (
	"context"
	"encoding/json"
	"slices"
)

// A Handler processes a job whose payload is not decoded yet.
type Handler func(context.Context, *Job[[]byte]) error

// NewHandler returns a [Handler] that decodes the payload for handler. Unless T is []byte, it drops
// a byte order mark, and dead-letters a payload that is not UTF-8, or not JSON if T needs that. JSON
// that does not fit T is retried, because a newer worker may understand it.
func NewHandler[T any](handler func(context.Context, *Job[T]) error) Handler {
	return func(ctx context.Context, raw *Job[[]byte]) error {
		headers := raw.Headers()
		job := &Job[T]{
			Queue: raw.Queue, ID: raw.ID, Token: raw.Token, Attempt: raw.Attempt, MaxAttempts: raw.MaxAttempts, LastError: raw.LastError,
			Group: raw.Group, Key: raw.Key, EnqueuedAt: raw.EnqueuedAt, headers: &headers, claim: raw.claim,
			Tenant: raw.Tenant, PartOf: raw.PartOf, After: raw.After, Batch: raw.Batch,
		}
		if err := decodeContent("payload", raw.Payload, &job.Payload); err != nil {
			if text, isValid := decodeText(raw.Payload); isValid && json.Valid(text) {
				return err
			}
			return Permanent(err)
		}
		return handler(ctx, job)
	}
}

// A Middleware wraps the handler of a worker. Its result decides the job's outcome, and a handler's panic passes through
// it. The context that it passes on must derive from the one that it received.
type Middleware func(next Handler) Handler

// Use adds middleware to a worker. The first one is the outermost. Each is called once per queue, when the worker starts.
func Use(middleware ...Middleware) WorkOption {
	return func(w *worker) error {
		w.middleware = append(w.middleware, middleware...)
		return nil
	}
}

func (w *worker) wrap(handler Handler) Handler {
	for _, middleware := range slices.Backward(w.middleware) {
		handler = middleware(handler)
	}
	return handler
}

// A PushMiddleware can edit the headers of a job before it is pushed; see [Options.PushMiddleware]. It gets the caller's
// context and a map that is never nil. An error aborts the push, and is returned to the caller.
type PushMiddleware func(ctx context.Context, queue string, headers map[string]string) error

// Header adds metadata to a job, such as a W3C traceparent. A job can have 64 headers, with 8 KiB in total.
func Header(name, value string) PushOption { return func(job object) { headersOf(job)[name] = value } }

// headersOf returns the headers of an encoded job, and adds the field if necessary.
func headersOf(job object) map[string]string {
	headers, found := job["headers"].(map[string]string)
	if !found {
		headers = map[string]string{}
		job["headers"] = headers
	}
	return headers
}

// encodeJob encodes a job and applies the push middleware.
func (c *Client) encodeJob(ctx context.Context, queue string, job NewJob) (object, error) {
	body, err := job.encode()
	if err != nil {
		return nil, err
	}
	headers := headersOf(body)
	for _, middleware := range c.pushMiddleware {
		if err := middleware(ctx, queue, headers); err != nil {
			return nil, err
		}
	}
	if len(headers) == 0 {
		delete(body, "headers")
	}
	return body, nil
}
