package baton

import (
	"cmp"
	"context"
	"errors"
	"strings"
)

// Once is a task that completes once across all processes. It shares its tasks with `batonctl once`.
type Once struct {
	c    *Client
	name string
}

// Once returns the run-once task with this name, which must not contain "/".
func (c *Client) Once(name string) *Once { return &Once{c, name} }

func (o *Once) key(suffix string) string { return "baton.recipes/once/" + o.name + "/" + suffix }

// Run returns the task's stored result. If there is none, it calls task under the task's lock, like [Client.WithLock], and
// stores the result. If task fails or loses its hold, the next waiter starts over, so side effects can repeat.
//
// The options [Timeout] and [MaxHold] apply.
func (o *Once) Run(ctx context.Context, task func(context.Context, *Hold) ([]byte, error), options ...AcquireOption) ([]byte, error) {
	a := o.c.acquisition("lock", o.key("line"), options...)
	if len(a.fields) > 1 {
		return nil, newError(ErrInvalid, "task %q accepts only the options Timeout and MaxHold", o.name)
	}
	reading, cancel := a.bound(ctx, allowance)
	defer cancel()
	result, began, err := o.read(reading)
	if !errors.Is(err, ErrNotFound) {
		return result, o.c.t.outageError(err)
	}
	completed := false
	var unconfirmed error
	err = a.run(ctx, func(ctx context.Context, h *Hold) (err error) {
		if result, err = o.resultSince(ctx, began, h); errors.Is(err, ErrNotFound) {
			if result, err = task(ctx, h); err == nil {
				// A result that the task has produced is worth storing even if the caller has given up.
				err = h.surrender(context.WithoutCancel(ctx), "/v1/once/complete", object{"once": o.name, "data": append([]byte{}, result...)})
				if errors.Is(err, ErrOutcomeUnknown) {
					unconfirmed = err
				}
			}
		}
		completed = err == nil
		return err
	})
	if !completed {
		// The loss that follows an unknown outcome would hide that the result may be stored.
		return nil, cmp.Or(unconfirmed, err)
	}
	return result, nil
}

// Get returns the stored result. It fails with [ErrNotFound] if the task has not completed.
func (o *Once) Get(ctx context.Context) ([]byte, error) {
	result, _, err := o.read(ctx)
	return result, err
}

// Forget deletes the result, so that the task can run again. It reports whether there was one.
func (o *Once) Forget(ctx context.Context) (bool, error) {
	var response struct{ Forgotten bool }
	err := o.c.t.write(ctx, "/v1/once/forget", object{"once": o.name}, &response)
	return response.Forgotten, err
}

// read also returns the revision of the read, which /v1/once/get does not report.
func (o *Once) read(ctx context.Context) (result []byte, revision int64, err error) {
	if o.name == "" || strings.Contains(o.name, "/") {
		return nil, 0, newError(ErrInvalid, `task name %q must not be empty or contain "/"`, o.name)
	}
	var response rangeResponse
	if err := o.c.t.read(ctx, "/v3/kv/range", object{"key": []byte(o.key("result"))}, &response); err != nil {
		if reasonOf(err) == "PERMISSION_DENIED" {
			// Unlike etcd's API, this call names the task and the remedy.
			err = cmp.Or(o.c.t.read(ctx, "/v1/once/get", object{"once": o.name}, nil), err)
		}
		return nil, 0, err
	}
	if len(response.KVs) == 0 {
		return nil, response.Header.Revision, newError(ErrNotFound, "task %q has not completed", o.name)
	}
	return response.KVs[0].Value, response.Header.Revision, nil
}

// resultSince is like Get, but also finds a result that was stored after the revision began and has been forgotten since.
func (o *Once) resultSince(ctx context.Context, began int64, h *Hold) ([]byte, error) {
	result, absent := o.Get(ctx)
	if !errors.Is(absent, ErrNotFound) {
		return result, absent
	}
	// This write to the holder's key marks the end of the history to search.
	if err := h.Proclaim(ctx, "running"); err != nil {
		return nil, err
	}
	for event, err := range o.c.WatchPrefix(ctx, o.key(""), began+1) {
		// Without the history, the current state decides.
		if errors.Is(err, ErrCompacted) || event.Key == string(h.key) && event.Revision > h.token {
			break
		}
		if err != nil || event.Key == o.key("result") && !event.Deleted {
			return event.Value, err
		}
	}
	return nil, cmp.Or(h.Check(), absent)
}
