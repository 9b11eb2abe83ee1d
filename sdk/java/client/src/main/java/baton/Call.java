package baton;

import java.io.IOException;
import java.net.InetAddress;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Predicate;

/** One request with all of its attempts. Other threads may only end, wake or batch it. */
final class Call {
    /** The longest wait of one request. By default, Envoy ends a response after 15 s. */
    static final long POLL_MILLIS = 10_000;

    /** Decides which connections a call may use. */
    enum Lane {
        /** A short call, which waits for its turn in a {@link CallQueue}. */
        POOLED,
        /** A short call that shares the pooled connections, but never waits for its turn. */
        URGENT,
        /** A renewal, which never waits for other calls and keeps its own connection. */
        RENEWAL,
        /** A stream or a long poll, which takes no slot and is reopened when the client fails over. */
        LONG,
        /** A check of an endpoint's preferred address, on a connection of its own. */
        PROBE
    }

    /** Makes one attempt of a call. */
    interface Sender {
        Json send(Call call) throws IOException;
    }

    final String path;
    byte[] body;
    /** Body of a long poll's retries, which then do not wait. */
    Json retryBody;

    Lane lane = Lane.POOLED;
    /** When to stop retrying. */
    volatile long deadline;
    /** How far a backlog of other calls may postpone {@link #deadline}. By default, not at all. */
    long latest;
    /** Keeps the call out of batches, which it could delay. */
    boolean mayBlock;
    /** Gives up instead of retrying, unless an attempt may have taken effect. */
    boolean optional;
    /** Factor for the timeouts of the next attempt, which grows so that a slow cluster still succeeds. */
    int patience = 1;
    /** Whether the cluster was {@link Transport#slow} when the current attempt began. */
    boolean slow;
    /** Starts each attempt after the first timeout, but leaves the earlier ones open. */
    boolean steady;
    /** The open attempts of a steady call, oldest first. */
    final Queue<Call> forks = new ConcurrentLinkedQueue<>();
    /** The definite outcomes of attempts that had timed out. */
    final Queue<Outcome> late = new ConcurrentLinkedQueue<>();
    /** Receives the call or its fork just before each attempt is sent. */
    Consumer<Call> onSend = request -> {};
    /** Set for a write. */
    String requestId;

    long fencingToken;
    /** Timeout of the first attempts in nanoseconds, or 0 for the default. */
    long attemptTimeout;
    /** How long the server may wait before it responds, in nanoseconds. */
    long serverWait;

    /** Set for a stream. Receives each message, and returns whether to read more. */
    Predicate<Json> onMessage;
    /** Receives the cause when an attempt fails or is broken off, before any retry. */
    Consumer<String> onBreak = cause -> {};
    /** Longest silence of a healthy stream, in nanoseconds. */
    long maxSilence;
    /** Replaces {@link #deadline} once a stream has delivered a message. */
    long streamDeadline = Clock.NEVER;

    /** When the last attempt was sent. */
    volatile long sentAt;
    /** The HTTP status of the last attempt, or 0 without a response. */
    int status;
    /** The address that the last attempt, or its step, used or was connecting to. Null if there was none. */
    InetAddress address;
    /** How long the last attempt, or its step, took to connect. 0 if all reused a connection. */
    long connecting;
    /** Whether an attempt may have taken effect although it did not succeed. */
    boolean uncertain;
    /** Number of messages that a stream has delivered. */
    long messages;

    private volatile boolean cancelled;
    private final Waiters waiters = new Waiters();
    private volatile Thread parked;
    private Connection connection;
    private Call step;
    private boolean brokenOff;

    Call(String path, Json body, long deadline) {
        this.path = path;
        this.body = Arguments.utf8(body.toString());
        this.deadline = deadline;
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

    Call stream(long keepaliveNanos, Predicate<Json> handler) {
        lane = Lane.LONG;
        maxSilence = keepaliveNanos * 2 + Clock.millis(500);
        onMessage = handler;
        return this;
    }

    Call stream(Predicate<Json> handler) {
        return stream(Clock.millis(10_000), handler);
    }

    /** Returns the timeout of the first attempts. */
    long firstTimeout() {
        return attemptTimeout == 0 ? Http.ATTEMPT_TIMEOUT * (slow ? 2 : 1) : attemptTimeout;
    }

    /** Returns a copy for one attempt, and drops the oldest copies beyond {@code limit}. */
    Call fork(int limit) {
        Call fork = new Call(path, new Json(), deadline);
        fork.body = body;
        // A failover would break off a long call.
        fork.lane = lane == Lane.LONG ? Lane.URGENT : lane;
        fork.requestId = requestId;
        fork.fencingToken = fencingToken;
        fork.attemptTimeout = attemptTimeout;
        fork.patience = limit;
        fork.slow = slow;
        fork.onSend = onSend;
        fork.connecting = connecting;
        fork.uncertain = uncertain;
        forks.add(fork);
        forks.stream().limit(Math.max(0, forks.size() - limit)).forEach(Call::cancel);
        return fork;
    }

    /** Takes the outcome, if any, of an attempt that had timed out. */
    void acceptLate(Outcome outcome) {
        if (outcome != null && outcome.isDefinite()) {
            late.add(outcome);
            wake();
        }
    }

    /** Ends the call as if its deadline had passed. */
    synchronized void cancel() {
        cancelled = true;
        wake();
        if (connection != null) {
            connection.close();
        }
        if (step != null) {
            step.cancel();
        }
    }

    boolean isSessionStream() {
        return path.equals("/v1/session/watch");
    }

    boolean isCancelled() {
        return cancelled;
    }

    /** Returns whether a cancellation, an interrupt or a late outcome ends the attempt. */
    private boolean isPreempted() {
        return cancelled || !late.isEmpty() || Thread.currentThread().isInterrupted();
    }

    /** Returns whether the calling thread must not start an attempt. */
    boolean isOver() {
        return isPreempted() || Clock.until(deadline) <= 0;
    }

    void postpone(long nanos) {
        if (latest > deadline) {
            deadline += Math.min(nanos, latest - deadline);
        }
    }

    /** Parks the calling thread, at most until {@link #isOver}. */
    void park() {
        parked = Thread.currentThread();
        if (!isPreempted()) {
            LockSupport.parkNanos(this, Clock.until(deadline));
        }
        parked = null;
    }

    /** Ends the current attempt of a stream or a long poll, if it uses {@code endpoint}. */
    synchronized void breakOff(Endpoint endpoint) {
        if (lane == Lane.LONG && connection != null && connection.endpoint.equals(endpoint)) {
            brokenOff = true;
            connection.close();
        }
    }

    /** Returns whether this process, and not the endpoint, has ended the last attempt. */
    synchronized boolean wasAborted() {
        return brokenOff || isPreempted();
    }

    /** Returns {@link #address}, even during the attempt. */
    synchronized InetAddress currentAddress() {
        return connection == null ? address : connection.address;
    }

    /** Sets the connection of the current attempt, or null between attempts. */
    synchronized void attach(Connection current) {
        connection = current;
        if (isCancelled()) {
            cancel();
        }
    }

    /** Sets the request that prepares the attempt: the floor's check or the login. */
    synchronized void beginStep(Call request) {
        step = request;
        if (isCancelled()) {
            cancel();
        }
    }

    synchronized void beginAttempt() {
        brokenOff = false;
        address = null;
        connecting = 0;
        if (retryBody != null && sentAt != 0) {
            body = Arguments.utf8(retryBody.toString());
            serverWait = 0;
        }
    }

    /** Sleeps, but not beyond the deadline, a cancellation or a late outcome. */
    void pause(long nanos) throws InterruptedException {
        pause(nanos, () -> false);
    }

    /** Like {@link #pause(long)}, but also ends once {@code done} holds. Call {@link #wake} when that may be so. */
    void pause(long nanos, BooleanSupplier done) throws InterruptedException {
        waiters.await(
                Math.min(Clock.after(nanos), deadline), () -> cancelled || !late.isEmpty() || done.getAsBoolean());
    }

    void wake() {
        waiters.wake();
        LockSupport.unpark(parked);
    }
}
