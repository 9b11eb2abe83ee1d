package baton

import "context"

// Counter is an atomic 64-bit counter, which starts at 0.
type Counter struct {
	t    *transport
	name string
}

// Counter returns the counter with this name.
func (c *Client) Counter(name string) *Counter { return &Counter{c.t, name} }

type counterState struct {
	Value int64 `json:",string"`
}

// Add adds delta, which may be negative, and returns the new value.
func (c *Counter) Add(ctx context.Context, delta int64) (int64, error) {
	var state counterState
	err := c.t.write(ctx, "/v1/counter", object{"counter": c.name, "add": delta}, &state)
	return state.Value, err
}

// Get returns the current value.
func (c *Counter) Get(ctx context.Context) (int64, error) {
	var state counterState
	err := c.t.read(ctx, "/v1/counter", object{"counter": c.name}, &state)
	return state.Value, err
}
