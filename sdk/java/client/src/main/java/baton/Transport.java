package baton;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.net.SocketTimeoutException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** Runs calls with failover and retries. */
final class Transport {
    /** Time for a call that must not delay its caller for long. It allows for one silent endpoint. */
    static final long SHORT = Clock.millis(3000);
    /** Time beyond its timeout that a wait has for the cluster's responses. */
    static final long ALLOWANCE = Clock.millis(1000);
    /** Maximum number of requests in flight for a path that serves batches. */
    static final int PATH_REQUESTS_MAX = 4;

    private static final long BACKOFF_MIN = Clock.millis(25);
    private static final long BACKOFF_MAX = Clock.millis(400);
    /** Maximum factor for an attempt's timeout, and so of the open attempts of a steady call. */
    private static final int PATIENCE_MAX = 8;
    /**
     * How long the session's stream waits for a renewal after a failover. If all clients of a failed member reopened
     * their streams at once, the TLS handshakes would make their renewals time out.
     */
    private static final long WATCH_DEFERRAL = Clock.millis(3000);
    /** A slow handshake means that many clients are reconnecting. The stream then waits this many times as long. */
    private static final int CONGESTION_FACTOR = 20;

    private static final long CONGESTION_DELAY_MAX = Clock.millis(5000);

    /** Maximum number of concurrent short calls that cannot be batched. */
    private static final int POOL_SIZE = 8;
    /** Time for which calls are sent alone after a proxy has refused a batch. */
    private static final long UNBATCHED_PERIOD = Clock.millis(60_000);
    /** Upper bound of the random delay before a broken stream reopens. */
    private static final long REOPEN_JITTER = Clock.millis(200);
    /** The client returns to its preferred endpoint after one to three times this long without a failover. */
    private static final long FAILBACK_DELAY = Clock.millis(15_000);

    /** Whether renewals outlast the usual timeout. Calls then wait longer, to keep the watch. */
    volatile boolean slow;

    private final Settings settings;
    private final Threads threads;
    /** The endpoints in this client's order of preference. */
    private final List<Endpoint> endpoints;

    private final Http http;
    private final Floor floor = new Floor();
    private final Login login;
    private final CallQueue pool;
    private final Map<String, CallQueue> pathQueues = new HashMap<>();
    private volatile long unbatchedUntil;
    /** Selects the current endpoint. Calls that fail together advance it only once. */
    private final AtomicLong failovers = new AtomicLong();
    /** The highest value of {@link #failovers} at which an endpoint has served a call. */
    private final AtomicLong lastServed = new AtomicLong(-1);
    /** When an endpoint last served a call. */
    private volatile long servedAt = -1;
    /** When the session's stream may open on the current endpoint. */
    private volatile long settled = Clock.now();

    private final Map<Endpoint, String> lastFailures = new ConcurrentHashMap<>();
    private final Set<Call> running = ConcurrentHashMap.newKeySet();
    private volatile boolean closed;
    private Future<?> failbackTimer;

    Transport(Settings settings, Threads threads) {
        this.settings = settings;
        this.threads = threads;
        endpoints = new ArrayList<>(settings.endpoints);
        if (settings.endpointOrder == EndpointOrder.RANDOM) {
            Collections.shuffle(endpoints);
        }
        http = new Http(settings, threads);
        login = new Login(settings);
        pool = new CallQueue(POOL_SIZE, 1, threads::request, this::sendBatch);
        for (String path : Batch.PATHS) {
            pathQueues.put(path, new CallQueue(PATH_REQUESTS_MAX, Batch.CALLS_MAX, threads::request, this::sendBatch));
        }
    }

    /** Returns a call that ends after the client's timeout, plus its time in a backlog that is being served. */
    Call newCall(String path, Json body) {
        Call call = new Call(path, body, Clock.after(settings.timeout));
        call.latest = Clock.NEVER;
        return call;
    }

    Json read(String path, Json body) {
        return run(newCall(path, body));
    }

    Json write(String path, Json body) {
        return run(newCall(path, body).write());
    }

    Json run(Call call) {
        return Threads.uninterruptibly(() -> runInterruptibly(call));
    }

    Json runInterruptibly(Call call) throws InterruptedException {
        running.add(call);
        try {
            Retries retries = new Retries(call);
            while (true) {
                checkOpen();
                if (call.isSessionStream()) {
                    defer(call);
                }
                if (Thread.interrupted()) {
                    throw new InterruptedException();
                } else if (call.isCancelled() || Clock.until(call.deadline) <= 0) {
                    throw retries.giveUp();
                }
                Json response = retries.attempt();
                if (response != null) {
                    return response;
                } else if (call.optional && !call.uncertain) {
                    throw retries.giveUp();
                }
            }
        } catch (BatonException e) {
            if (call.requestId != null && call.uncertain && e.precedesDeduplication()) {
                throw new OutcomeUnknownException(
                        "the write to " + call.path + " may or may not have taken effect: " + e.getMessage(),
                        e.reason());
            }
            throw e;
        } finally {
            running.remove(call);
            call.forks.forEach(Call::cancel);
        }
    }

    private CallQueue queueOf(Call call) {
        return Batch.accepts(call) && Clock.until(unbatchedUntil) <= 0 ? pathQueues.get(call.path) : pool;
    }

    boolean hasServedSince(long time) {
        return servedAt >= time;
    }

    private Endpoint endpointAt(long position) {
        return endpoints.get((int) (position % endpoints.size()));
    }

    /** Makes one attempt at the current endpoint, after the floor's check and a login if necessary. */
    private Outcome send(Call call, Consumer<Outcome> onLate) throws InterruptedException {
        call.beginAttempt();
        call.slow = slow;
        long position = failovers.get();
        Endpoint endpoint = endpointAt(position);
        String token = null;
        Call.Sender step = request -> attemptStep(call, request, endpoint);
        try {
            floor.check(call, endpoint, step);
            token = login.token(call.path, call.deadline, step);
            return call.steady
                    ? sendFork(call, position, token, onLate)
                    : new Outcome(position, token, call, http.attempt(call, endpoint, token), null);
        } catch (IOException | BatonException e) {
            return new Outcome(position, token, call, null, e);
        }
    }

    /** Makes an attempt that stays open after its timeout, and then reports to {@code onLate}. */
    private Outcome sendFork(Call call, long position, String token, Consumer<Outcome> onLate)
            throws InterruptedException {
        Call fork = call.fork(PATIENCE_MAX);
        Outcome timeout = new Outcome(position, token, fork, null, new SocketTimeoutException("no response"));
        CompletableFuture<Outcome> outcome = CompletableFuture.supplyAsync(
                () -> {
                    try {
                        return timeout.with(attemptAside(fork, endpointAt(position), token), null);
                    } catch (IOException | BatonException e) {
                        return timeout.with(null, e);
                    } finally {
                        call.forks.remove(fork);
                    }
                },
                threads::request);
        outcome.thenRun(call::wake);
        call.uncertain = true;
        call.pause(call.firstTimeout(), outcome::isDone);
        // The timeout restarts once the connection is established.
        call.pause(Clock.until(fork.sentAt + call.firstTimeout()), outcome::isDone);
        if (!outcome.isDone()) {
            outcome.thenAccept(onLate);
            return timeout;
        }
        call.uncertain = fork.uncertain;
        return outcome.join();
    }

    /** Makes one attempt of a request that no retry loop tracks. */
    private Json attemptAside(Call request, Endpoint endpoint, String token) throws IOException {
        running.add(request);
        try {
            checkOpen();
            return http.attempt(request, endpoint, token);
        } finally {
            running.remove(request);
        }
    }

    /** Sends a request that must precede {@code call}, without a token. */
    private Json attemptStep(Call call, Call request, Endpoint endpoint) throws IOException {
        // The call then reuses the step's connection.
        request.lane = call.lane == Call.Lane.RENEWAL ? Call.Lane.RENEWAL : Call.Lane.URGENT;
        request.patience = call.patience;
        call.beginStep(request);
        try {
            return attemptAside(request, endpoint, "");
        } finally {
            call.address = request.address;
            call.connecting = Math.max(call.connecting, request.connecting);
        }
    }

    private void sendBatch(Batch batch) {
        Call request = batch.request;
        running.add(request);
        try {
            if (closed) {
                return;
            }
            Consumer<Outcome> onLate = late -> {
                noteRefusal(late);
                batch.acceptLate(late);
            };
            Outcome outcome = Threads.uninterruptibly(() -> send(request, onLate));
            if (!noteRefusal(outcome) && outcome.error() instanceof IOException) {
                // Fails over before the next batch, and even if all callers have left.
                new Retries(request).conclude(outcome);
            }
            batch.outcome = outcome;
        } finally {
            running.remove(request);
        }
    }

    /** Returns whether a batch was refused as such, which suspends batching. */
    private boolean noteRefusal(Outcome outcome) {
        boolean refused = Batch.wasRefused(outcome);
        if (refused) {
            unbatchedUntil = Clock.after(UNBATCHED_PERIOD);
        }
        return refused;
    }

    /** Lets renewals reconnect before the session's stream does. */
    private void defer(Call call) throws InterruptedException {
        while (!call.isCancelled() && Clock.until(call.deadline) > 0) {
            long end = Clock.after(WATCH_DEFERRAL);
            call.pause(WATCH_DEFERRAL, () -> lastServed.get() == failovers.get());
            long position = failovers.get();
            if (lastServed.get() == position) {
                call.pause(Math.max(0, Clock.until(settled)));
                if (position == failovers.get()) {
                    return;
                }
            } else if (Clock.until(end) <= 0 && running.stream().noneMatch(other -> other.lane == Call.Lane.RENEWAL)) {
                return;
            }
        }
    }

    /** Reads a stream until a message satisfies {@code isLast}. Returns false if {@code deadline} passes first. */
    boolean await(String path, Json body, long deadline, Predicate<Json> isLast) throws InterruptedException {
        long[] heard = {-1};
        Call call = new Call(path, body, firstResponseDeadline(deadline)).stream(message -> {
            heard[0] = Clock.now();
            return !isLast.test(message);
        });
        call.streamDeadline = deadline;
        try {
            runInterruptibly(call);
            return true;
        } catch (UnavailableException e) {
            if (call.messages == 0) {
                throw e;
            }
        }
        // A stream that is silent or down cannot tell a timeout from an outage.
        return heard[0] < deadline
                && isLast.test(runInterruptibly(new Call(path, body, Clock.after(ALLOWANCE)).stream(first -> false)));
    }

    /**
     * Returns how long a wait that ends at {@code deadline} may take to reach the cluster. Even a try gets the client's
     * timeout, because only a response can tell whether the resource is busy.
     */
    long firstResponseDeadline(long deadline) {
        long remaining = Clock.until(deadline);
        return Clock.after(
                remaining <= 0 ? settings.timeout : Math.min(settings.timeout - ALLOWANCE, remaining) + ALLOWANCE);
    }

    UnavailableException unavailable(String reason) {
        return new UnavailableException("the cluster is unavailable: " + describeFailures(), reason);
    }

    private String describeFailures() {
        return settings.endpoints.stream()
                .map(endpoint -> endpoint + ": " + lastFailures.getOrDefault(endpoint, "no response in time"))
                .collect(Collectors.joining("; "));
    }

    private void noteServed(Call call, Endpoint endpoint, long position) {
        servedAt = Clock.now();
        lastFailures.remove(endpoint);
        if (position > Math.max(0, lastServed.get())) {
            settled = Clock.after(Math.min(CONGESTION_FACTOR * call.connecting, CONGESTION_DELAY_MAX));
        }
        if (lastServed.getAndAccumulate(position, Math::max) < position) {
            running.forEach(Call::wake);
        }
    }

    private synchronized void scheduleFailback() {
        if (failbackTimer != null) {
            failbackTimer.cancel(false);
        }
        long delay = ThreadLocalRandom.current().nextLong(FAILBACK_DELAY, 3 * FAILBACK_DELAY);
        failbackTimer = threads.schedule(
                delay, () -> threads.create("failback", this::failBack).start());
    }

    /** Returns a jittered delay that doubles with the number of earlier retries. */
    static long backoff(int retries) {
        long limit = Math.min(BACKOFF_MAX, BACKOFF_MIN << Math.min(retries, 10));
        return ThreadLocalRandom.current().nextLong(limit / 2, limit);
    }

    /** Returns to the preferred endpoint if it serves. Otherwise a rolling restart would leave its last member idle. */
    void failBack() {
        long position = failovers.get();
        long preferred = position - position % endpoints.size() + endpoints.size();
        // A linearizable read, which only a member with quorum serves.
        Json read = Json.of("key", Arguments.utf8("health")).with("count_only", true);
        Call probe = new Call("/v3/kv/range", read, Clock.after(SHORT));
        probe.lane = Call.Lane.PROBE;
        if (!serves(endpoints.get(0), probe) || !failovers.compareAndSet(position, preferred)) {
            scheduleFailback();
            return;
        }
        http.reconnect(endpoints.get(0));
        noteServed(probe, endpoints.get(0), preferred);
        // Other streams stay, so that their views remain current.
        running.stream().filter(Call::isSessionStream).forEach(call -> call.breakOff(endpointAt(position)));
    }

    private boolean serves(Endpoint endpoint, Call probe) {
        try {
            attemptAside(probe, endpoint, login.currentToken());
            return true;
        } catch (IOException | BatonException e) {
            // A missing permission or an expired token is reported by a working member.
            return e instanceof DeniedException;
        }
    }

    void checkOpen() {
        if (closed) {
            throw new ClosedException("the client is closed");
        }
    }

    boolean isClosed() {
        return closed;
    }

    void close() {
        closed = true;
        running.forEach(Call::cancel);
        http.close();
    }

    /** The retry state of one call. */
    private final class Retries {
        private final Call call;
        private final int size = settings.endpoints.size();
        private final Set<Endpoint> unsupported = new HashSet<>();
        private int failures;
        private int timeouts;
        private int pauses;
        private String reason = "";
        /** Number of messages that the stream had delivered before the current attempt. */
        private long messages;
        /** Time to wait before the next attempt. */
        private long delay;

        Retries(Call call) {
            this.call = call;
        }

        /** Makes one attempt. Returns null, after any backoff, if the call should be retried. */
        Json attempt() throws InterruptedException {
            call.patience = Math.min(PATIENCE_MAX, 1 << Math.min(timeouts / size, PATIENCE_MAX));
            messages = call.messages;
            delay = 0;
            Json response;
            if (!call.late.isEmpty()) {
                response = conclude(call.late.remove());
            } else if (call.lane == Call.Lane.POOLED) {
                response = attemptInTurn(queueOf(call));
            } else {
                response = conclude(send(call, call::acceptLate));
            }
            if (response == null) {
                // The jitter spreads the reconnects of a failed member's clients.
                boolean wasStreaming = call.messages > messages;
                call.pause(delay + (wasStreaming ? ThreadLocalRandom.current().nextLong(REOPEN_JITTER) : 0));
            }
            return response;
        }

        private Json attemptInTurn(CallQueue queue) throws InterruptedException {
            CallQueue.Entry entry = queue.await(call);
            try {
                Outcome outcome = null;
                if (entry.batch() != null) {
                    outcome = entry.batch().leave(call);
                } else if (entry.hasSlot() && !call.isOver()) {
                    outcome = send(call, call::acceptLate);
                }
                Json response = outcome == null ? null : conclude(outcome);
                if (response != null) {
                    queue.noteServed();
                }
                return response;
            } catch (BatonException e) {
                // A final refusal, such as BUSY, is a response too.
                queue.noteServed();
                throw e;
            } finally {
                if (entry.hasSlot()) {
                    queue.release();
                }
            }
        }

        /** Returns the response or throws a final error. Otherwise prepares the retry, and returns null. */
        Json conclude(Outcome outcome) {
            long position = outcome.position();
            Endpoint endpoint = endpointAt(position);
            boolean failOver;
            if (outcome.error() instanceof IOException e) {
                if (call.wasAborted()) {
                    call.onBreak.accept("the client has closed its connection to " + endpoint);
                    return null;
                }
                String failure = e.getClass().getSimpleName() + ": " + e.getMessage();
                call.onBreak.accept(endpoint + ": " + failure);
                boolean timedOut = e instanceof SocketTimeoutException;
                if (timedOut && call.messages > messages && Clock.until(call.deadline) <= 0) {
                    // The caller's timeout has ended a healthy stream.
                    return null;
                }
                if (!timedOut && call.messages > messages) {
                    // A proxy may end every response after some time. If the member is down, the next attempt fails
                    // over.
                    delay = BACKOFF_MIN;
                    return null;
                }
                timeouts += timedOut ? 1 : 0;
                // An attempt that the call's deadline has cut short says less than an earlier failure.
                if (!timedOut || Clock.until(call.deadline) > 0 || failures < size) {
                    lastFailures.put(endpoint, failure);
                }
                failOver = !(slow && timedOut && Clock.until(call.deadline) <= 0);
            } else if (outcome.error() instanceof BatonException e) {
                call.onBreak.accept(e.getMessage());
                failOver = classify(e, endpoint, outcome.token());
                reason = e.reason();
                lastFailures.put(endpoint, e.getMessage());
            } else {
                call.sentAt = outcome.request().sentAt;
                noteServed(outcome.request(), endpoint, position);
                return outcome.response();
            }
            if (call.messages > messages) {
                timeouts = 0;
                pauses = 0;
            }
            if (failOver) {
                leave(position, endpoint, outcome.request().currentAddress());
            }
            if (!failOver || ++failures % size == 0) {
                delay = backoff(pauses++);
            }
            return null;
        }

        /** Returns whether to retry on another endpoint or on the same one. Throws an error that is not retried. */
        private boolean classify(BatonException error, Endpoint endpoint, String token) {
            switch (error.reason()) {
                case "UNAVAILABLE", "OUTCOME_UNKNOWN" -> {
                    return true;
                }
                case "OVERLOADED", "SUPERSEDED" -> {
                    return false;
                }
                case "UNAUTHENTICATED" -> {
                    if (login.reject(call.path, token)) {
                        return false;
                    }
                }
                case "UNSUPPORTED" -> {
                    // One wrong endpoint must not end the call.
                    if (unsupported.add(endpoint) && unsupported.size() < size) {
                        return true;
                    }
                }
                case "INTERNAL" -> {
                    if (call.deadline == Clock.NEVER) {
                        return true;
                    } else if (call.requestId != null && call.uncertain) {
                        throw new OutcomeUnknownException(error.getMessage(), error.reason());
                    }
                }
                default -> {}
            }
            throw error;
        }

        private void leave(long position, Endpoint endpoint, InetAddress address) {
            if (address != null) {
                http.avoid(endpoint, address);
            }
            if (failovers.compareAndSet(position, position + 1)) {
                Threads.LOG.log(Level.DEBUG, () -> "leaving " + endpoint + ": " + lastFailures.get(endpoint));
                running.forEach(other -> other.breakOff(endpoint));
                scheduleFailback();
            }
        }

        BatonException giveUp() {
            if (call.requestId != null && call.uncertain) {
                return new OutcomeUnknownException(
                        "the write to " + call.path + " may or may not have taken effect: " + describeFailures(),
                        reason);
            }
            return unavailable(reason);
        }
    }
}
