package baton

import (
	"context"
	"fmt"
	"iter"
	"maps"
)

// Config is a snapshot of the keys under a prefix.
type Config struct {
	// Values maps each key, without the prefix, to its value. Entries that are not valid UTF-8 are omitted.
	Values map[string]string
	// Revision is the store's revision at which the values were read.
	Revision int64 `json:",string"`
}

// Config yields the configuration under a prefix, and again after each change. It may skip a state, and goes back in
// revision only after a reset or restore of the cluster. To read the latest configuration at any time, pass the sequence to
// [NewView].
//
// After the first snapshot, the sequence outlasts outages. It ends with an error, such as that of ctx.
func (c *Client) Config(ctx context.Context, prefix string) iter.Seq2[Config, error] {
	return func(yield func(Config, error) bool) {
		last := Config{Revision: -1}
		for config, err := range feed[Config](ctx, c.t, fmt.Sprintf("configuration %q", prefix), "/v1/follow", object{"prefix": prefix}) {
			if err != nil {
				yield(Config{}, err)
				return
			}
			changed := last.Revision < 0 || !maps.Equal(config.Values, last.Values)
			last = config
			if changed && !yield(Config{maps.Clone(config.Values), config.Revision}, nil) {
				return
			}
		}
	}
}
