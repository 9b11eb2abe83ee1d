package baton

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// ShardGroup is a set of shards, each of which the server assigns to one worker.
type ShardGroup struct {
	c       *Client
	name    string
	initial shardConfig
}

// A ShardOption configures a [ShardGroup].
type ShardOption func(*shardConfig)

type shardConfig struct {
	fields  object
	invalid error
}

func newShardConfig(options []ShardOption) shardConfig {
	config := shardConfig{fields: object{}}
	for _, option := range options {
		option(&config)
	}
	return config
}

// ShardCount sets the number of shards, which are named "0", "1" and so on.
func ShardCount(n int) ShardOption {
	return func(c *shardConfig) {
		c.fields["count"] = n
		c.invalid = cmp.Or(c.invalid, checkPositive("ShardCount", n))
	}
}

// ShardNames sets the names of the shards, instead of a count.
func ShardNames(names ...string) ShardOption {
	return func(c *shardConfig) {
		c.fields["names"] = slices.Clone(names)
		c.invalid = cmp.Or(c.invalid, checkPositive("the number of ShardNames", len(names)))
	}
}

// DrainTimeout sets how long an owner may keep a shard after a handoff is requested. Default: 30 s.
func DrainTimeout(d time.Duration) ShardOption {
	return func(c *shardConfig) { c.fields["drain_timeout_ms"] = millis(d) }
}

// RejoinDelay sets how long the shards of a departed worker wait for a worker with the same ID. Default: 0.
func RejoinDelay(d time.Duration) ShardOption {
	return func(c *shardConfig) { c.fields["rejoin_delay_ms"] = millis(d) }
}

// Shards returns the shard group with this name. [ShardGroup.Run] creates it with the options if it does not exist. To
// change an existing group, call [ShardGroup.Configure].
func (c *Client) Shards(name string, options ...ShardOption) *ShardGroup {
	return &ShardGroup{c, name, newShardConfig(options)}
}

// prepare creates the group, or verifies that it exists.
func (g *ShardGroup) prepare(ctx context.Context) error {
	switch config := g.initial.fields; {
	case g.initial.invalid != nil:
		return g.initial.invalid
	case len(config) == 0:
		_, err := g.Info(ctx)
		return err
	case config["count"] == nil && config["names"] == nil:
		return newError(ErrInvalid, "shard group %q has timeouts but no ShardCount or ShardNames: to change it, call Configure", g.name)
	default:
		return g.c.t.write(ctx, "/v1/shards/set", object{"group": g.name, "config": config, "create_only": true}, nil)
	}
}

// Configure creates the group or changes the given settings. It reports whether anything has changed.
func (g *ShardGroup) Configure(ctx context.Context, options ...ShardOption) (bool, error) {
	config := newShardConfig(options)
	if config.invalid != nil {
		return false, config.invalid
	}
	var response struct{ Changed bool }
	err := g.c.t.write(ctx, "/v1/shards/set", object{"group": g.name, "config": config.fields}, &response)
	return response.Changed, err
}

// ShardGroupInfo is the configuration and the status of a shard group.
type ShardGroupInfo struct {
	// Either Count or Names is set.
	Count                     int
	Names                     []string
	DrainTimeout, RejoinDelay time.Duration
	// Workers lists every worker that is a member, owns a shard or is drained, ordered by ID.
	Workers []ShardWorkerInfo
	// Unowned is the number of shards without an owner.
	Unowned int
	// Failures lists the recent failures that keep shards away from workers, ordered by worker.
	Failures []ShardFailure
}

// ShardFailure is a worker's recent failure to work on a shard.
type ShardFailure struct {
	Shard, Worker, Error string
	// Count is the number of consecutive failures.
	Count int
}

// ShardWorkerInfo is a worker and its status.
type ShardWorkerInfo struct {
	ShardWorker
	IsMember, Draining bool
	// Shards is the number of shards that the worker owns.
	Shards int
}

// Info returns the configuration and the workers. It fails with [ErrNotFound] if the group does not exist.
func (g *ShardGroup) Info(ctx context.Context) (ShardGroupInfo, error) {
	var r struct {
		Config struct {
			Count  int
			Names  []string
			Drain  int64 `json:"drain_timeout_ms"`
			Rejoin int64 `json:"rejoin_delay_ms"`
		}
		Workers []struct {
			Worker   ShardWorker
			Session  string
			Shards   int
			Draining bool
		}
		Unowned  int
		Failures []ShardFailure
	}
	r.Config.Drain = 30_000
	if err := g.c.t.read(ctx, "/v1/shards/get", object{"group": g.name}, &r); err != nil {
		return ShardGroupInfo{}, err
	}
	info := ShardGroupInfo{r.Config.Count, r.Config.Names, fromMillis(r.Config.Drain), fromMillis(r.Config.Rejoin), nil, r.Unowned, r.Failures}
	for _, w := range r.Workers {
		w.Worker.Weight = cmp.Or(w.Worker.Weight, 1)
		info.Workers = append(info.Workers, ShardWorkerInfo{w.Worker, w.Session != "", w.Draining, w.Shards})
	}
	return info, nil
}

// Drain moves a worker's shards away and gives it no more. It reports whether the worker is a member.
func (g *ShardGroup) Drain(ctx context.Context, worker string) (bool, error) {
	return g.setDrain(ctx, worker, false)
}

// Undrain undoes [ShardGroup.Drain]. It reports whether the worker is a member.
func (g *ShardGroup) Undrain(ctx context.Context, worker string) (bool, error) {
	return g.setDrain(ctx, worker, true)
}

func (g *ShardGroup) setDrain(ctx context.Context, worker string, undo bool) (bool, error) {
	var response struct {
		IsMember bool `json:"is_member"`
	}
	err := g.c.t.write(ctx, "/v1/shards/drain", object{"group": g.name, "worker": worker, "undo": undo}, &response)
	return response.IsMember, err
}

// Delete deletes the group. It fails with [ErrConflict] while the group has a worker or an owner.
func (g *ShardGroup) Delete(ctx context.Context) error {
	return g.c.t.write(ctx, "/v1/shards/delete", object{"group": g.name}, nil)
}
