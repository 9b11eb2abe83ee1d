package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.atomic.AtomicReference;

/**
 * A member of a shard group that runs a handler, in a thread of its own, for each shard it owns. It survives outages
 * and session losses, and retries after a refusal. A handler that ends without being asked to is logged and
 * reported to the server, which moves its shard to another worker if possible.
 */
public final class ShardWorker implements AutoCloseable {
    /** How long a shard waits for a handler that has lost its ownership, before the worker gives the shard up. */
    private static final long HANDLER_WAIT = Clock.millis(2000);

    private static final long HANDLER_CHECK_INTERVAL = Clock.millis(50);
    private static final LostException STOPPING =
            new LostException(LostException.Code.RELEASED, "the worker is stopping");
    private static final LostException REJOINING =
            new LostException(LostException.Code.RELEASED, "the worker has failed, and joins again");
    /** The client, group and ID of each running worker. */
    private static final Set<List<Object>> RUNNING = ConcurrentHashMap.newKeySet();

    private final ShardGroup group;
    private final Context context;
    private final String id;
    private final Json registration;
    private final Shard.Handler handler;
    private final Task task;
    private final long stallTimeout;
    /** The thread of each shard's running handler, which can outlive its ownership. */
    private final Map<String, Thread> handlers = new ConcurrentHashMap<>();

    private final AtomicReference<Throwable> failure = new AtomicReference<>();
    private volatile HoldState membership;

    /** The settings of a worker. Not thread-safe. */
    public static final class Builder {
        private final ShardGroup group;
        private final Json registration = new Json();
        private long stallTimeout;

        Builder(ShardGroup group) {
            this.group = group;
        }

        /** Sets a stable ID, which gets its shards back within the group's rejoin delay. Default: a temporary ID. */
        public Builder id(String id) {
            registration.with("id", Objects.requireNonNull(id, "id"));
            return this;
        }

        /** Sets the address at which routers reach the worker. */
        public Builder address(String address) {
            registration.with("address", Objects.requireNonNull(address, "address"));
            return this;
        }

        /** Sets the worker's share of the shards, relative to the others. Default: 1. */
        public Builder weight(int weight) {
            registration.with("weight", Arguments.positive("weight", weight));
            return this;
        }

        /**
         * Makes the worker give up a shard whose handler does not call {@link Shard#heartbeat} for this long. The
         * handler gets the loss signal. Default: no timeout.
         */
        public Builder stallTimeout(Duration timeout) {
            stallTimeout = Clock.millis(Arguments.positiveMillis("stallTimeout", timeout));
            return this;
        }

        /** Starts the worker in the background. */
        public ShardWorker start(Shard.Handler handler) {
            return new ShardWorker(this, Objects.requireNonNull(handler, "handler"));
        }
    }

    private ShardWorker(Builder settings, Shard.Handler handler) {
        group = settings.group;
        context = group.context;
        id = settings.registration.has("id") ? settings.registration.text("id") : "~" + UUID.randomUUID();
        registration = settings.registration.copy().with("id", id);
        this.handler = handler;
        stallTimeout = settings.stallTimeout;
        task = new Task(context, "shard-worker", "worker \"" + id + "\" of " + group);
        // Two such workers would share the session, and therefore every ownership.
        if (!RUNNING.add(identity())) {
            throw new ConflictException("the client already runs worker \"" + id + "\" in " + group);
        }
        try {
            task.start(this::serve, new Shutdown.Loop(this::stop, 0));
        } catch (ClosedException e) {
            RUNNING.remove(identity());
            throw e;
        }
    }

    private List<Object> identity() {
        return List.of(context, group.name, id);
    }

    /** Returns whether an error is not the result of an outage. */
    static boolean isPermanent(BatonException error) {
        return !Retries.isTransient(error) || isReplacement(error);
    }

    private static boolean isReplacement(Throwable error) {
        return error instanceof LostException lost && lost.code() == LostException.Code.REPLACED;
    }

    private void serve() {
        List<Thread> terms = new ArrayList<>();
        try {
            while (join()) {
                HoldState current = membership;
                ShardSync sync = new ShardSync(context, current.session, group.name, id);
                Thread term = context.threads.create("shard-sync", () -> follow(current, sync));
                terms.removeIf(thread -> !thread.isAlive());
                terms.add(term);
                term.start();
                LostException loss = Threads.uninterruptibly(() -> awaitLoss(current));
                if (isReplacement(loss)) {
                    fail(loss.about(current));
                }
                // Leaving first keeps the released shards from being granted to this worker again.
                current.release(Transport.ALLOWANCE);
                sync.leave();
                // Handlers that outlive their session must not delay the next term.
                while (term.isAlive() && current.session.loss() == null) {
                    Threads.join(term, Clock.after(Session.CLOCK_CHECK_INTERVAL));
                }
            }
        } finally {
            terms.forEach(term -> Threads.join(term, Clock.NEVER));
            RUNNING.remove(identity());
        }
    }

    private static LostException awaitLoss(HoldState hold) throws InterruptedException {
        hold.waiters.await(Clock.NEVER, () -> hold.knownLoss() != null);
        return hold.knownLoss();
    }

    /** Joins the group through any outage. Returns false once the worker is stopping. */
    private boolean join() {
        Json request = Json.of("shard_group", group.name).with("worker", registration);
        while (!task.isStopping()) {
            if (task.retries.isFailing()) {
                task.pause(task.retries.delay());
            }
            try {
                context.transport.run(task.track(group.preparation()));
                membership = Threads.uninterruptibly(
                        new Acquisition(context, request, HoldOptions.DETACHED, Clock.NEVER)::run);
                task.retries.recover();
                if (task.isStopping()) {
                    membership.lose(STOPPING);
                }
                return true;
            } catch (BatonException e) {
                if (task.isStopping()) {
                    break;
                } else if (isPermanent(e)) {
                    failOrRetry(e);
                } else {
                    Threads.LOG.log(Level.WARNING, "cannot join " + group + ", retrying: " + e.getMessage());
                    task.pause();
                }
            }
        }
        return false;
    }

    private void follow(HoldState member, ShardSync sync) {
        // Starting a thread waits for the scheduler. On a busy host, thousands of starts would
        // delay the next sync until all ownerships had expired.
        ExecutorService starter = context.threads.pool("shard-start", 1);
        try {
            sync.run(shard -> starter.execute(() -> start(member, sync, shard)));
        } catch (RuntimeException | Error e) {
            rejoinAfter(e, member);
        } finally {
            starter.shutdown();
        }
        Threads.uninterruptibly(() -> {
            sync.awaitReleases();
            return null;
        });
    }

    private void rejoinAfter(Throwable error, HoldState member) {
        failOrRetry(error);
        member.lose(REJOINING);
    }

    private void start(HoldState member, ShardSync sync, Shard shard) {
        Runnable own = () -> {
            String error = "";
            try {
                error = own(sync, shard);
            } finally {
                shard.hold.stopRun();
                sync.finish(shard, error.isEmpty() ? shard.fault.getNow("") : error);
            }
        };
        try {
            context.threads.create("shard", own).start();
        } catch (RuntimeException | Error e) {
            try {
                rejoinAfter(e, member);
            } finally {
                sync.finish(shard, "");
            }
        }
    }

    /** Works on a shard until it should be released. Returns the error to report, or "". */
    private String own(ShardSync sync, Shard shard) {
        try {
            boolean isFree = awaitPredecessor(shard);
            if (!shard.hold.isHeld() || shard.isStopping() || task.isStopping()) {
                Threads.uninterruptibly(() -> shard.awaitStop(Clock.NEVER));
                return "";
            } else if (!isFree) {
                String error = "the handler of an earlier ownership is still running";
                Threads.LOG.log(Level.WARNING, "giving up " + shard + " of " + group + ": " + error);
                return error;
            }
            long patience = Math.max(HANDLER_WAIT, shard.hold.session.stopMargin);
            shard.fault.thenAccept(error -> context.threads.schedule(patience, () -> giveUp(sync, shard, error)));
            return handle(shard);
        } finally {
            handlers.remove(shard.id(), Thread.currentThread());
        }
    }

    /** Makes the calling thread the shard's handler. Returns false if an earlier handler does not end in time. */
    private boolean awaitPredecessor(Shard shard) {
        long deadline = Clock.after(HANDLER_WAIT);
        while (true) {
            Thread previous = handlers.putIfAbsent(shard.id(), Thread.currentThread());
            if (previous == null) {
                return true;
            } else if (shard.isStopping() || Clock.until(deadline) <= 0) {
                return false;
            }
            Threads.join(previous, Clock.after(HANDLER_CHECK_INTERVAL));
        }
    }

    /** Keeps a handler that ignores its loss from blocking the shard's move. */
    private void giveUp(ShardSync sync, Shard shard, String error) {
        if (!shard.released.get()) {
            Runnable release = () -> {
                Threads.LOG.log(
                        Level.WARNING, "giving up " + shard + " of " + group + ", whose handler hangs: " + error);
                sync.release(shard, error);
            };
            context.threads.create("shard-release", release).start();
        }
    }

    /** Runs the handler. Returns the error to report if it ended without being asked to, or else "". */
    private String handle(Shard shard) {
        Throwable thrown = call(shard);
        LostException loss = shard.hold.loss();
        shard.expectHeartbeats(0);
        if (loss != null) {
            Threads.LOG.log(Level.WARNING, shard + " of " + group + " is lost: " + loss.getMessage());
        }
        boolean asked = shard.isStopping();
        boolean expected = thrown == null
                || thrown instanceof HandoffException
                || thrown instanceof LostException
                || thrown instanceof InterruptedException;
        if (!asked || !expected) {
            Threads.LOG.log(Level.WARNING, "the handler of " + shard + " of " + group + " ended unexpectedly", thrown);
        }
        if (asked) {
            return "";
        }
        return thrown == null ? "the handler returned early" : Threads.describe(thrown);
    }

    /** Returns what the handler has thrown, or null. */
    private Throwable call(Shard shard) {
        try {
            shard.expectHeartbeats(stallTimeout);
            task.enter();
            shard.hold.nest();
            shard.hold.beginWork();
            shard.hold.check();
            handler.handle(shard);
            return null;
        } catch (Exception | Error e) {
            return e;
        } finally {
            shard.hold.endWork();
        }
    }

    private void failOrRetry(Throwable error) {
        if (task.isAwaited() || task.isStopping() || isReplacement(error)) {
            fail(error);
        } else {
            task.log("has failed, and retries", error);
            task.retries.fail(error);
        }
    }

    private void fail(Throwable error) {
        if (failure.compareAndSet(null, error)) {
            Threads.LOG.log(Level.ERROR, "worker \"" + id + "\" of " + group + " is stopping: " + error);
        }
        stop();
    }

    private void stop() {
        task.stop();
        HoldState current = membership;
        if (current != null) {
            current.lose(STOPPING);
        }
    }

    /** Returns the worker's ID in the group. */
    public String id() {
        return id;
    }

    /**
     * Waits until the worker has stopped. Meanwhile, a refusal of the cluster stops it instead of being retried.
     *
     * @throws ExecutionException if the cluster refused the worker, another one with the same ID has replaced it, or an
     *     enclosing hold was lost
     */
    public void await() throws InterruptedException, ExecutionException {
        task.await();
        if (failure.get() != null) {
            throw new ExecutionException(failure.get());
        }
    }

    /** Leaves the group, and waits until every shard is handed off. From a handler or a listener, does not wait. */
    @Override
    public void close() {
        stop();
        if (!context.threads.includesCurrent()) {
            task.joinUnlessExiting();
        }
    }
}
