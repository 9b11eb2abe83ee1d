package baton;

import java.io.IOException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Predicate;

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
    /** A hedge delay is random, so that the clients of a slow member do not all connect at once. */
    private static final long HEDGE_DELAY_MIN = Clock.millis(1000);

    private static final long HEDGE_DELAY_MAX = Clock.millis(1500);
    /** A call that has little time left hedges sooner, but not before this. */
    static final long SHORTEST_HEDGE_DELAY = Clock.millis(200);
    /** A body adds a second per this many bytes, because overlapping uploads starve each other. */
    private static final int UPLOAD_RATE = 64 << 10;

    /** Maximum number of concurrent short calls that cannot be batched. */
    private static final int POOL_SIZE = 8;
    /** Time for which calls are sent alone after a proxy has refused a batch. */
    private static final long UNBATCHED_PERIOD = Clock.millis(60_000);
    /** Upper bound of the random delay before a broken stream reopens. */
    private static final long REOPEN_JITTER = Clock.millis(200);

    final Settings settings;
    final Threads threads;
    final Routes routes;
    final Shortcut shortcut = new Shortcut(this);
    final Floor floor = new Floor();
    final Login login;
    /** Replaces the random hedge delay in tests, unless it is 0. */
    volatile long hedgeDelay;

    private final CallQueue pool;
    private final Map<String, CallQueue> pathQueues = new HashMap<>();
    private final Set<Call> running = ConcurrentHashMap.newKeySet();
    private volatile long unbatchedUntil;
    private volatile boolean closed;

    Transport(Settings settings, Threads threads) {
        this.settings = settings;
        this.threads = threads;
        routes = new Routes(settings, threads, this::serves);
        login = new Login(settings);
        if (settings.endpoints.stream().anyMatch(Endpoint::tls)) {
            settings.tls.warmUp();
        }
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
            return new Retries(call).run();
        } catch (BatonException e) {
            boolean isUndecided =
                    e instanceof UnavailableException || e.reason().equals("INTERNAL") || e.precedesDeduplication();
            if (call.requestId != null && call.isUncertain() && isUndecided) {
                throw new OutcomeUnknownException(
                        "the write to " + call.path + " may or may not have taken effect: " + e.getMessage(),
                        e.reason());
            }
            throw e;
        } finally {
            running.remove(call);
        }
    }

    private CallQueue queueOf(Call call) {
        return Batch.accepts(call) && Clock.until(unbatchedUntil) <= 0 ? pathQueues.get(call.path) : pool;
    }

    /** Returns whether a poll, such as one for jobs or shards, is in flight. */
    boolean isPolling() {
        return running.stream().anyMatch(call -> call.lane == Call.Lane.LONG && call.stream == null);
    }

    /** Returns how long an attempt runs before the next one is sent too. */
    long hedgeDelayOf(Call call) {
        long delay =
                hedgeDelay != 0 ? hedgeDelay : ThreadLocalRandom.current().nextLong(HEDGE_DELAY_MIN, HEDGE_DELAY_MAX);
        delay += Clock.millis(1000) * (call.bodyBytes / UPLOAD_RATE);
        delay = Math.min(delay, Math.max(Clock.until(call.deadline) / 2, SHORTEST_HEDGE_DELAY));
        return call.hedging == null ? delay : Math.min(delay, call.hedging.max());
    }

    private Outcome send(Call call, Route from) {
        Outcome outcome = shortcut.attempt(call, from);
        return outcome != null ? outcome : new Race(this, call, from).run();
    }

    /** Makes one attempt, with its hedges, of a request that no retry loop tracks. */
    private Outcome sendOnce(Call request, Route route) {
        running.add(request);
        try {
            if (closed) {
                request.cancel();
            }
            return send(request, route);
        } finally {
            running.remove(request);
        }
    }

    private void sendBatch(Batch batch) {
        Outcome outcome = sendOnce(batch.request, routes.current());
        if (Batch.wasRefused(outcome)) {
            unbatchedUntil = Clock.after(UNBATCHED_PERIOD);
        } else if (outcome.error() instanceof IOException && !outcome.wasAborted()) {
            // Fails over before the next batch.
            routes.failOver(outcome.exchange().route);
        }
        batch.outcome = outcome;
    }

    /** Returns whether a route serves a linearizable read, which only a member with quorum does. */
    private boolean serves(Route route) {
        Json read = Json.of("key", Arguments.utf8("health")).with("count_only", true);
        Call probe = new Call("/v3/kv/range", read, Clock.after(SHORT));
        probe.lane = Call.Lane.PROBE;
        Exception error = sendOnce(probe, route).error();
        // A missing permission or an expired token is reported by a working member.
        return error == null || error instanceof DeniedException;
    }

    /** Reads a stream until a message satisfies {@code isLast}. Returns false if {@code deadline} passes first. */
    boolean await(String path, Json body, long deadline, Predicate<Json> isLast) throws InterruptedException {
        long[] heard = {-1};
        Call call = new Call(path, body, firstResponseDeadline(deadline)).stream(deadline, message -> {
            heard[0] = Clock.now();
            return !isLast.test(message);
        });
        try {
            runInterruptibly(call);
            return true;
        } catch (UnavailableException e) {
            if (heard[0] < 0) {
                throw e;
            }
        }
        // A stream that is silent or down cannot tell a timeout from an outage.
        return heard[0] < deadline
                && isLast.test(runInterruptibly(
                        new Call(path, body, Clock.after(ALLOWANCE)).stream(Clock.NEVER, first -> false)));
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
        return new UnavailableException("the cluster is unavailable: " + routes.describeFailures(), reason);
    }

    /** Returns a jittered delay that doubles with the number of earlier retries. */
    static long backoff(int retries) {
        long limit = Math.min(BACKOFF_MAX, BACKOFF_MIN << Math.min(retries, 10));
        return ThreadLocalRandom.current().nextLong(limit / 2, limit);
    }

    /** Returns a delay that spreads the reconnects of a failed member's clients. */
    static long reopenJitter() {
        return ThreadLocalRandom.current().nextLong(REOPEN_JITTER);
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
        routes.close();
        shortcut.close();
    }

    /** The retry state of one call. */
    private final class Retries {
        private final Call call;
        private final Set<Addresses> unsupported = new HashSet<>();
        private int failures;
        private int pauses;
        private String reason = "";
        /** Time to wait before the next attempt. */
        private long delay;

        Retries(Call call) {
            this.call = call;
        }

        Json run() throws InterruptedException {
            while (true) {
                checkOpen();
                if (Thread.interrupted()) {
                    throw new InterruptedException();
                } else if (call.isCancelled() || Clock.until(call.deadline) <= 0) {
                    throw unavailable(reason);
                }
                delay = 0;
                boolean queues = call.lane == Call.Lane.POOLED || call.lane == Call.Lane.ALONE;
                Json response = queues ? attemptInTurn(queueOf(call)) : attempt();
                if (response != null) {
                    return response;
                }
                call.pause(delay);
                call.refresh.run();
            }
        }

        /** Returns null if the call should be retried. */
        private Json attempt() {
            Outcome outcome = send(call, routes.current());
            if (call.stream != null && outcome.error() == null) {
                outcome.record();
                pauses = 0;
                delay = BACKOFF_MIN + reopenJitter();
                outcome = outcome.exchange().follow(outcome.response());
            }
            return conclude(outcome);
        }

        /** The call keeps its slot during its hedges, so a slow cluster gets no more calls than a fast one. */
        private Json attemptInTurn(CallQueue queue) {
            CallQueue.Entry entry = queue.await(call);
            try {
                Json response = null;
                if (entry.batch() != null) {
                    Outcome outcome = entry.batch().leave(call);
                    response = outcome == null ? null : conclude(outcome);
                } else if (entry.hasSlot() && !call.isOver()) {
                    response = attempt();
                }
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
        private Json conclude(Outcome outcome) {
            Route route = outcome.exchange().route;
            if (outcome.error() == null) {
                outcome.record();
                call.sentAt = outcome.exchange().sentAt;
                return outcome.response();
            } else if (Shortcut.fallsBack(call, outcome)) {
                return null;
            }
            call.onBreak.accept(route.addresses.endpoint + ": " + outcome.describe());
            if (outcome.wasAborted()) {
                return null;
            }
            boolean stays = outcome.error() instanceof BatonException refusal && staysAfter(outcome, refusal);
            outcome.record();
            if (!stays && outcome.mayMove(call)) {
                routes.failOver(route);
            }
            if (stays || ++failures % routes.size() == 0) {
                delay = Math.max(delay, Math.min(backoff(pauses++), hedgeDelayOf(call) / 2));
            }
            return null;
        }

        /** Returns whether to retry on the same endpoint. Throws an error that is not retried. */
        private boolean staysAfter(Outcome outcome, BatonException error) {
            reason = error.reason();
            if (reason.equals("UNAUTHENTICATED") && login.reject(call.path, outcome.exchange().token)) {
                return true;
            } else if (reason.equals("UNSUPPORTED")) {
                // One wrong endpoint must not end the call.
                if (unsupported.add(outcome.exchange().route.addresses) && unsupported.size() < routes.size()) {
                    return false;
                }
            } else if (!outcome.isFinal(call)) {
                return outcome.asksToStay();
            }
            throw error;
        }
    }
}
