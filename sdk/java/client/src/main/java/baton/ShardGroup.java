package baton;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/** A set of shards, each of which the server assigns to one worker. */
public final class ShardGroup {
    final Context context;
    final String name;
    private final Json initial;

    /**
     * The configuration and the status of a group.
     *
     * @param count number of shards, or 0 if they are named
     * @param names names of the shards, unless they are counted
     * @param drainTimeout how long an owner may keep a shard after a handoff is requested
     * @param rejoinDelay how long the shards of a departed worker wait for its return
     * @param workers every worker that is a member, owns a shard or is drained, ordered by ID
     * @param unowned number of shards without an owner
     */
    public record Info(
            int count,
            List<String> names,
            Duration drainTimeout,
            Duration rejoinDelay,
            List<WorkerInfo> workers,
            int unowned) {}

    /**
     * A worker and its status.
     *
     * @param id ID of the worker
     * @param address address of the worker
     * @param weight share of the shards, relative to the other workers
     * @param member whether the worker is in the group at present
     * @param shards number of shards that the worker owns
     * @param draining whether an operator drains the worker
     */
    public record WorkerInfo(String id, String address, int weight, boolean member, int shards, boolean draining) {
        static WorkerInfo from(Json found) {
            Json worker = found.object("worker");
            return new WorkerInfo(
                    worker.text("id"),
                    worker.text("address"),
                    (int) Math.max(1, worker.number("weight")),
                    found.has("session"),
                    (int) found.number("shards"),
                    found.flag("draining"));
        }
    }

    /**
     * A worker's recent failure to work on a shard.
     *
     * @param shard name of the shard
     * @param worker ID of the worker
     * @param error the error that the worker has reported, or ""
     * @param count number of consecutive failures
     */
    public record Failure(String shard, String worker, String error, int count) {
        static Failure from(Json found) {
            return new Failure(
                    found.text("shard"), found.text("worker"), found.text("error"), (int) found.number("count"));
        }
    }

    ShardGroup(Context context, String name, Json initial) {
        this.context = context;
        this.name = Objects.requireNonNull(name, "name");
        this.initial = initial;
        if (initial != null && !initial.has("count") && !initial.has("names")) {
            throw new InvalidException(
                    this + " cannot be created without a count or names: to change it, call configure");
        }
    }

    /** Starts a worker with the default settings. */
    public ShardWorker work(Shard.Handler handler) {
        return worker().start(handler);
    }

    /** Returns a builder for a worker with an ID, an address, a weight or a stall timeout. */
    public ShardWorker.Builder worker() {
        return new ShardWorker.Builder(this);
    }

    /** Returns the call that creates the group, or verifies that it exists. */
    Call preparation() {
        if (initial == null) {
            return context.transport.newCall("/v1/shards/get", request());
        }
        return context.transport
                .newCall("/v1/shards/set", request().with("config", initial).with("create_only", true))
                .write();
    }

    /** Creates the group or changes the given settings. Returns whether anything changed. */
    public boolean configure(ShardConfig config) {
        return context.transport
                .write("/v1/shards/set", request().with("config", config.fields))
                .flag("changed");
    }

    /**
     * Returns the configuration and the workers.
     *
     * @throws NotFoundException if the group does not exist
     */
    public Info info() {
        Json found = context.transport.read("/v1/shards/get", request());
        Json config = found.object("config");
        return new Info(
                (int) config.number("count"),
                config.list("names", String.class),
                Duration.ofMillis(config.has("drain_timeout_ms") ? config.number("drain_timeout_ms") : 30_000),
                Duration.ofMillis(config.number("rejoin_delay_ms")),
                found.list("workers", Json.class).stream().map(WorkerInfo::from).toList(),
                (int) found.number("unowned"));
    }

    /** Returns the recent failures that keep shards away from workers, ordered by worker. */
    public List<Failure> failures() {
        return context.transport.read("/v1/shards/get", request()).list("failures", Json.class).stream()
                .map(Failure::from)
                .toList();
    }

    /** Moves a worker's shards away and gives it no more. Returns whether the worker is a member. */
    public boolean drain(String worker) {
        return setDrain(worker, false);
    }

    /** Undoes {@link #drain}. Returns whether the worker is a member. */
    public boolean undrain(String worker) {
        return setDrain(worker, true);
    }

    private boolean setDrain(String worker, boolean undo) {
        Json request = request().with("worker", worker).with("undo", undo);
        return context.transport.write("/v1/shards/drain", request).flag("is_member");
    }

    /**
     * Deletes the group.
     *
     * @throws ConflictException while the group has a worker or an owner
     */
    public void delete() {
        context.transport.write("/v1/shards/delete", request());
    }

    /** Returns the owner of a shard, if it has one. */
    public Optional<ShardOwners.Owner> owner(String shard) {
        return find(request().with("shard", shard));
    }

    /** Returns the owner of a key's shard, if it has one. The group must have counted shards. */
    public Optional<ShardOwners.Owner> ownerOf(String key) {
        return find(request().with("key", key));
    }

    private Optional<ShardOwners.Owner> find(Json request) {
        Json found = context.transport.read("/v1/shards/owner", request);
        return found.has("owner") ? Optional.of(ShardOwners.Owner.from(found.object("owner"))) : Optional.empty();
    }

    /** Follows the owners, for lookups without a call. */
    public Watch<ShardOwners> watch(Consumer<ShardOwners> listener) {
        AtomicReference<ShardOwners> known = new AtomicReference<>(ShardOwners.NONE);
        return new Watch<>(
                context,
                "/v1/shards/watch",
                request(),
                changes -> known.updateAndGet(last -> last.apply(changes)),
                listener);
    }

    private Json request() {
        return Json.of("group", name);
    }

    @Override
    public String toString() {
        return "shard group \"" + name + "\"";
    }
}
