package baton

import (
	"context"
	"fmt"
	"hash/fnv"
	"iter"
	"maps"
	"strconv"
)

// ShardOf returns the ID of the shard of key among count shards, or "" if count is less than 1. The result is the same in
// every Baton SDK: the jump consistent hash (Lamping and Veach) of the key's 64-bit FNV-1a hash.
func ShardOf(key string, count int) string {
	if count < 1 {
		return ""
	}
	hash := fnv.New64a()
	hash.Write([]byte(key))
	var shard int64
	for state, next := hash.Sum64(), int64(0); next < int64(count); {
		shard = next
		state = state*2862933555777941757 + 1
		next = int64(float64(shard+1) * (float64(1<<31) / float64(state>>33+1)))
	}
	return strconv.FormatInt(shard, 10)
}

// ShardOwner is the owner of a shard.
type ShardOwner struct {
	// Shard is the shard's ID.
	Shard string
	// Worker and Address are those that the worker has joined with.
	Worker, Address string
	// Token is the fencing token. A later owner has a higher one.
	Token int64
	// Releasing reports whether the worker has been asked to hand the shard off.
	Releasing bool
}

type wireShardOwner struct {
	Shard, Worker, Address, State string
	Token                         int64 `json:"fencing_token,string"`
}

func (w wireShardOwner) toOwner() ShardOwner {
	return ShardOwner{w.Shard, w.Worker, w.Address, w.Token, w.State == "RELEASING" || w.State == "REVOKED"}
}

// Owner returns the owner of a shard, or nil if there is none at present.
func (g *ShardGroup) Owner(ctx context.Context, shard string) (*ShardOwner, error) {
	return g.findOwner(ctx, "shard", shard)
}

// OwnerOf returns the owner of a key's shard, or nil if there is none at present. The group must have counted shards.
func (g *ShardGroup) OwnerOf(ctx context.Context, key string) (*ShardOwner, error) {
	return g.findOwner(ctx, "key", key)
}

func (g *ShardGroup) findOwner(ctx context.Context, field, value string) (*ShardOwner, error) {
	var response struct{ Owner *wireShardOwner }
	err := g.c.t.read(ctx, "/v1/shards/owner", object{"group": g.name, field: value}, &response)
	if err != nil || response.Owner == nil {
		return nil, err
	}
	owner := response.Owner.toOwner()
	return &owner, nil
}

// ShardOwners lists the owners of a group's shards at one moment.
type ShardOwners struct {
	// Count is the number of shards, or 0 if the group has named shards or does not exist.
	Count int
	// ByShard has an entry for each shard with an owner. It must not be modified.
	ByShard map[string]ShardOwner
}

// OwnerOf returns the owner of a key's shard. It reports false if there is none, which is always so if Count is 0.
func (o ShardOwners) OwnerOf(key string) (ShardOwner, bool) {
	owner, found := o.ByShard[ShardOf(key, o.Count)]
	return owner, found
}

type shardOwnerChanges struct {
	Snapshot bool
	Config   *struct{ Count int }
	Removed  []string
	Owners   []wireShardOwner
}

// Watch yields the current owners and then each change. Pass it to [NewView] for lookups without IO.
//
// After the first result, the sequence outlasts outages. It ends with an error, such as that of ctx.
func (g *ShardGroup) Watch(ctx context.Context) iter.Seq2[ShardOwners, error] {
	return func(yield func(ShardOwners, error) bool) {
		var known ShardOwners
		what := fmt.Sprintf("the view of shard group %q", g.name)
		for changes, err := range feed[shardOwnerChanges](ctx, g.c.t, what, "/v1/shards/watch", object{"group": g.name}) {
			if err != nil {
				yield(ShardOwners{}, err)
				return
			}
			next := ShardOwners{ByShard: map[string]ShardOwner{}}
			if !changes.Snapshot {
				next.Count = known.Count
				maps.Copy(next.ByShard, known.ByShard)
			}
			if changes.Config != nil {
				next.Count = changes.Config.Count
			}
			for _, shard := range changes.Removed {
				delete(next.ByShard, shard)
			}
			for _, found := range changes.Owners {
				next.ByShard[found.Shard] = found.toOwner()
			}
			if known.ByShard != nil && known.Count == next.Count && maps.Equal(known.ByShard, next.ByShard) {
				continue
			}
			known = next
			if !yield(known, nil) {
				return
			}
		}
	}
}
