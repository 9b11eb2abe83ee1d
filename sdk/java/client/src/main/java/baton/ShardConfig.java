package baton;

import java.time.Duration;
import java.util.List;

/** Settings of a shard group. Immutable. A setting that is not given keeps its stored value or its default. */
public final class ShardConfig {
    final Json fields;

    private ShardConfig(Json fields) {
        this.fields = fields;
    }

    /** Returns settings with counted shards, which are named "0", "1" and so on. */
    public static ShardConfig count(int count) {
        return new ShardConfig(Json.of("count", Arguments.positive("count", count)));
    }

    /** Returns settings with named shards. */
    public static ShardConfig names(List<String> names) {
        Arguments.positive("number of names", names.size());
        return new ShardConfig(Json.of("names", List.copyOf(names)));
    }

    /** Returns settings that keep the shards of an existing group. */
    public static ShardConfig sameShards() {
        return new ShardConfig(new Json());
    }

    /** Sets how long an owner may keep a shard after a handoff is requested. Default: 30 s. */
    public ShardConfig drainTimeout(Duration timeout) {
        return new ShardConfig(fields.copy().with("drain_timeout_ms", Arguments.millis("drainTimeout", timeout)));
    }

    /** Sets how long the shards of a departed worker wait for a worker with the same ID. Default: 0. */
    public ShardConfig rejoinDelay(Duration delay) {
        return new ShardConfig(fields.copy().with("rejoin_delay_ms", Arguments.millis("rejoinDelay", delay)));
    }
}
