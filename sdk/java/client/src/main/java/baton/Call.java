package baton;

import java.io.IOException;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;

/** One request with all of its attempts. */
final class Call {
    /** The longest wait of one request. By default, Envoy ends a response after 15 s. */
    static final long POLL_MILLIS = 10_000;

    /** Decides which connections a call may use. */
    enum Lane {
        /** A short call, which waits for its turn in a {@link CallQueue}. */
        POOLED,
        /** Like {@link #POOLED}, but stays out of batches, which it could delay. */
        ALONE,
        /** A {@link Batch}, which already has its turn. */
        BATCH,
        /** A short call that shares the pooled connections, but never waits for its turn. */
        URGENT,
        /** A renewal, which never waits for other calls and keeps its own connection. */
        RENEWAL,
        /** A stream or a long poll, which takes no slot. */
        LONG,
        /** The session's stream, which opens its own connection and has no hedges. */
        WATCH,
        /** A check of the preferred endpoint, which has no hedges. */
        PROBE
    }

    /** Makes one attempt of a call. */
    interface Sender {
        Json send(Call call) throws IOException;
    }

    /**
     * The receiver of a stream.
     *
     * @param onMessage receives each message, and returns whether to read more
     * @param maxSilence longest silence of a healthy stream, in nanoseconds
     * @param deadline replaces the call's deadline once a message has arrived
     */
    record Stream(Predicate<Json> onMessage, long maxSilence, long deadline) {}

    /**
     * The bounds on the hedge delay of a call that extends a deadline. Such a call announces its delay.
     *
     * @param firstMin postpones the first hedge
     * @param max limits all other delays
     */
    record Hedging(long firstMin, long max) {}

    final String path;
    /** Read once an attempt has its connection. */
    volatile Supplier<byte[]> body;
    /** Size of the body, which leaves out the calls of a batch. */
    volatile int bodyBytes;
    /** Updates the call before each retry and each hedge, in any thread. */
    Runnable refresh = () -> {};
    /** Receives the cause when an attempt fails or a stream breaks, before any retry. */
    Consumer<String> onBreak = cause -> {};

    Lane lane = Lane.POOLED;
    /** Marks a call that nobody waits for, which never moves the client. */
    volatile boolean cleanup;
    /** When to stop retrying. */
    volatile long deadline;
    /** How far a backlog of other calls may postpone {@link #deadline}. By default, not at all. */
    long latest;
    /** How long the server may wait before it responds, in nanoseconds. */
    volatile long serverWait;
    /** Null for the ordinary delay. */
    volatile Hedging hedging;
    /** Set for a renewal, whose later hedges must reach all endpoints before then. */
    volatile long sessionDeadline = Clock.NEVER;
    /** Null for a unary call. */
    Stream stream;
    /** Set for a write. */
    String requestId;

    long fencingToken;

    /** When the successful attempt was sent. */
    volatile long sentAt;
    /** Number of attempts that were sent, and that the server has not refused. */
    final AtomicInteger inDoubt = new AtomicInteger();

    private volatile boolean cancelled;
    private volatile Runnable onCancel = () -> {};

    Call(String path, Json body, long deadline) {
        this.path = path;
        this.deadline = deadline;
        setBody(body);
    }

    void setBody(Json request) {
        byte[] encoded = Arguments.utf8(request.toString());
        body = () -> encoded;
        bodyBytes = encoded.length;
    }

    /** Marks the call as a write, which the server deduplicates. */
    Call write() {
        requestId = UUID.randomUUID().toString();
        return this;
    }

    Call longPoll(long waitNanos) {
        lane = Lane.LONG;
        serverWait = waitNanos;
        return this;
    }

    /** Makes the retries and hedges of a long poll send {@code request}, which does not wait. */
    Call retryWithoutWait(Json request) {
        refresh = () -> {
            setBody(request);
            serverWait = 0;
        };
        return this;
    }

    Call stream(long keepaliveNanos, long until, Predicate<Json> handler) {
        lane = Lane.LONG;
        stream = new Stream(handler, keepaliveNanos * 2 + Clock.millis(1000), until);
        return this;
    }

    Call stream(long until, Predicate<Json> handler) {
        return stream(Clock.millis(10_000), until, handler);
    }

    /** Returns whether a call that has failed may have taken effect. */
    boolean isUncertain() {
        return inDoubt.get() > 0;
    }

    /** Ends the call as if its deadline had passed. */
    void cancel() {
        cancelled = true;
        onCancel.run();
    }

    /** Sets the action that ends the call's current wait. It must not block, and may run after that wait. */
    void onCancel(Runnable action) {
        onCancel = action;
        if (cancelled) {
            action.run();
        }
    }

    boolean isCancelled() {
        return cancelled;
    }

    /** Returns whether the calling thread must not start an attempt. */
    boolean isOver() {
        return cancelled || Thread.currentThread().isInterrupted() || Clock.until(deadline) <= 0;
    }

    void postpone(long nanos) {
        if (latest > deadline) {
            deadline += Math.min(nanos, latest - deadline);
        }
    }

    /** Parks the calling thread, at most until {@code end} or {@link #isOver}. */
    void park(long end) {
        Thread thread = Thread.currentThread();
        onCancel(() -> LockSupport.unpark(thread));
        LockSupport.parkNanos(this, Clock.until(Math.min(end, deadline)));
    }

    /** Sleeps, at most until {@link #isOver}. */
    void pause(long nanos) {
        long end = Clock.after(nanos);
        while (Clock.until(end) > 0 && !isOver()) {
            park(end);
        }
    }
}
