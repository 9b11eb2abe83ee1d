package baton;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/** An owned shard. A loss interrupts its handler. A handoff does not, so that the handler can finish its work. */
public final class Shard {
    /** Never sent. It carries the token and the loss, and keeps a lost session from being closed under the handler. */
    final HoldState hold;
    /** Completes with the reason for a loss that the server does not know of. Only a release then moves the shard. */
    final CompletableFuture<String> fault = new CompletableFuture<>();
    /** Whether the release has been queued, which may precede the end of a hung handler. */
    final AtomicBoolean released = new AtomicBoolean();

    private final String id;
    private final Hold handle;
    // The hold's monitor guards these fields.
    private long deadline;
    private boolean handoff;
    private long stallTimeout;
    private long stallDeadline = Clock.NEVER;
    private Future<?> stallTimer;

    /** Works on a shard until {@link Shard#check} throws. The shard is released once the handler has returned. */
    public interface Handler {
        /** Runs in a thread of its own for each ownership. */
        void handle(Shard shard) throws Exception;
    }

    Shard(Context context, Session session, String group, Json listed, long deadline) {
        id = listed.text("shard");
        this.deadline = deadline;
        Json request = Json.of("lock", "baton.recipes/shards/" + group + "/owners/" + id);
        hold = new HoldState(context, session, request, this);
        handle = new Hold(hold);
        hold.registerShard();
        hold.merge(Json.of("state", "HELD")
                .with("fencing_token", listed.number("fencing_token"))
                .with("key", listed.text("key")));
    }

    /** Returns the name of the shard. Counted shards are named "0", "1" and so on. */
    public String id() {
        return id;
    }

    /** Returns the fencing token, which is greater than that of every earlier owner. */
    public long token() {
        return hold.token();
    }

    /**
     * Verifies that the handler should continue. Reads the clock and makes no call.
     *
     * @throws LostException if the ownership is unsafe
     * @throws HandoffException if the shard must move
     */
    public void check() {
        handle.check();
        if (isStopping()) {
            handle.check();
            throw new HandoffException(this + " is being handed off");
        }
    }

    /** Returns the time until the loss signal unless the ownership is extended, like {@link Grant#timeLeft}. */
    public Duration timeLeft() {
        return handle.timeLeft();
    }

    /** Runs a write to an external resource and reports it to {@code baton-chaos app}, like {@link Grant#effect}. */
    public <E extends Exception> boolean effect(String name, Effect<E> write) throws E {
        return handle.effect(name, write);
    }

    long deadline() {
        synchronized (hold.monitor) {
            return Math.min(deadline, stallDeadline);
        }
    }

    /** Reports progress, which restarts the {@linkplain ShardWorker.Builder#stallTimeout stall timeout}. Does no IO. */
    public void heartbeat() {
        synchronized (hold.monitor) {
            if (stallDeadline != Clock.NEVER && Clock.now() < stallDeadline) {
                stallDeadline = Clock.after(stallTimeout);
            }
        }
    }

    /** Starts the stall timeout, or ends it if {@code timeout} is 0. */
    void expectHeartbeats(long timeout) {
        synchronized (hold.monitor) {
            stallTimeout = timeout;
            stallDeadline = timeout == 0 ? Clock.NEVER : Clock.after(timeout);
            if (stallTimer != null) {
                stallTimer.cancel(false);
            }
        }
        watchStall();
    }

    private void watchStall() {
        expire(Clock.now());
        synchronized (hold.monitor) {
            if (stallDeadline != Clock.NEVER && hold.knownLoss() == null) {
                stallTimer = hold.context.threads.schedule(Clock.until(stallDeadline), this::watchStall);
            }
        }
    }

    /** Waits for a handoff or the loss signal, and returns false if the timeout passes first. */
    public boolean awaitStop(Duration timeout) throws InterruptedException {
        return awaitStop(Clock.after(timeout));
    }

    boolean awaitStop(long until) throws InterruptedException {
        return hold.waiters.await(until, this::isStopping);
    }

    /** Returns the loss signal, which also fires when the handler ends, like {@link Grant#whenLost}. */
    public CompletableFuture<LostException> whenLost() {
        return handle.whenLost();
    }

    /** Writes a key, as {@link #write} does. */
    public long put(String key, String value) {
        return write(new Writes().put(key, value));
    }

    /** Deletes a key, as {@link #write} does. */
    public long delete(String key) {
        return write(new Writes().delete(key));
    }

    /** Applies fenced writes like {@link Hold#write}, also during a handoff. */
    public long write(Writes writes) {
        return handle.write(writes);
    }

    boolean isStopping() {
        synchronized (hold.monitor) {
            return handoff || hold.run.isSignalled();
        }
    }

    void handOff() {
        synchronized (hold.monitor) {
            handoff = true;
            hold.waiters.wake();
        }
    }

    /** Loses the ownership if its deadline or the end of the stall timeout is not after {@code now}. */
    void expire(long now) {
        LostException cause;
        boolean first;
        synchronized (hold.monitor) {
            if (now < deadline()) {
                return;
            }
            first = hold.knownLoss() == null;
            cause = deadline <= stallDeadline
                    ? new LostException(LostException.Code.RENEWAL_FAILED, "the ownership was not extended in time")
                    : new LostException(
                            LostException.Code.TIME_LIMIT,
                            "the handler sent no heartbeat for " + TimeUnit.NANOSECONDS.toMillis(stallTimeout) + " ms");
        }
        // The fault precedes the signal, so that the release after an interrupted handler reports it.
        if (first) {
            fault.complete(cause.getMessage());
        }
        hold.lose(cause);
    }

    /** Moves the deadline, unless it has passed. */
    void extend(long newDeadline) {
        synchronized (hold.monitor) {
            if (Clock.now() < deadline) {
                deadline = Math.max(deadline, newDeadline);
                return;
            }
        }
        expire(Clock.now());
    }

    @Override
    public String toString() {
        return "shard \"" + id + "\"";
    }
}
