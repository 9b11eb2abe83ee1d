package baton;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Orders the overlapping calls that share a name. Each name has a wait queue, and a call is sent once it is the first
 * in all of its queues.
 */
final class CallOrder<T> {
    private final Map<String, Set<Turn>> queues = new HashMap<>();

    /**
     * A call that can share a request with its neighbours in the wait queue of {@code name}.
     * {@code send} returns a result for each item, or none if each call must be made alone.
     */
    record Batchable<T>(String name, Json item, Function<List<Json>, List<T>> send) {}

    private final class Turn {
        final Waiters waiters = new Waiters();
        final Set<String> names;
        /** Null if the call must be made alone. */
        volatile Batchable<T> batchable;
        /** Returns or throws the call's outcome, once a batch has decided it. */
        volatile Supplier<List<T>> outcome;
        /** The error of an earlier call that no endpoint has served. */
        volatile BatonException outage;

        Turn(Set<String> names, Batchable<T> batchable) {
            this.names = names;
            this.batchable = batchable;
        }
    }

    /** Makes a call after the earlier ones that have one of its names. {@code timeout} is that of a call. */
    List<T> run(Set<String> names, Batchable<T> batchable, long timeout, Supplier<List<T>> call) {
        if (names.isEmpty()) {
            return call.get();
        }
        long deadline = Clock.after(timeout);
        Turn turn = join(names, batchable);
        BatonException outage = null;
        try {
            Threads.uninterruptibly(() -> turn.waiters.await(Clock.NEVER, () -> isFirst(turn, "")));
            // Otherwise each waiting call would add its own timeout to the wait of the others.
            if (turn.outage != null && Clock.until(deadline) <= 0 && turn.outcome == null) {
                outage = turn.outage;
                throw new UnavailableException(
                        "an earlier push with the same group or key has failed: " + outage.getMessage(), "");
            }
            if (turn.batchable != null) {
                sendBatch(turn.batchable);
            }
            return (turn.outcome == null ? call : turn.outcome).get();
        } catch (UnavailableException | OutcomeUnknownException e) {
            outage = outage == null ? e : outage;
            throw e;
        } finally {
            leave(turn, outage);
        }
    }

    /** Sends consecutive calls together. Each keeps its turn, in case it must be made alone. */
    private void sendBatch(Batchable<T> first) {
        List<Turn> turns = batchableTurns(first.name());
        if (turns.size() == 1) {
            return;
        }
        List<Json> items = turns.stream().map(turn -> turn.batchable.item()).toList();
        turns.forEach(turn -> turn.batchable = null);
        try {
            List<T> results = first.send().apply(items);
            for (int i = 0; i < results.size(); i++) {
                List<T> result = List.of(results.get(i));
                turns.get(i).outcome = () -> result;
            }
        } catch (RuntimeException | Error e) {
            for (Turn turn : turns) {
                turn.outcome = () -> {
                    throw e;
                };
            }
        }
    }

    /** Returns the first calls of a queue that wait for nothing else. */
    private synchronized List<Turn> batchableTurns(String name) {
        return queues.get(name).stream()
                .limit(Batch.CALLS_MAX)
                .takeWhile(turn -> turn.batchable != null && isFirst(turn, name))
                .toList();
    }

    private synchronized Turn join(Set<String> names, Batchable<T> batchable) {
        Turn turn = new Turn(names, batchable);
        names.forEach(name ->
                queues.computeIfAbsent(name, key -> new LinkedHashSet<>()).add(turn));
        return turn;
    }

    private synchronized boolean isFirst(Turn turn, String except) {
        return turn.names.stream()
                .allMatch(name ->
                        name.equals(except) || queues.get(name).iterator().next() == turn);
    }

    private synchronized void leave(Turn turn, BatonException outage) {
        for (String name : turn.names) {
            Set<Turn> queue = queues.get(name);
            queue.remove(turn);
            if (queue.isEmpty()) {
                queues.remove(name);
            } else {
                Turn next = queue.iterator().next();
                next.outage = outage == null ? next.outage : outage;
                next.waiters.wake();
            }
        }
    }
}
