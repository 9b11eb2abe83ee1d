package baton;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.function.Supplier;

/**
 * Orders the overlapping calls that share a name. Each name has a wait queue, and a call is sent once it is the first
 * in all of its queues.
 */
final class CallOrder {
    private final Map<String, Set<Turn>> queues = new HashMap<>();

    private static final class Turn {
        final Waiters waiters = new Waiters();
        /** The error of an earlier call that no endpoint has served. */
        volatile BatonException outage;
    }

    /** Makes a call after the earlier ones that have one of its names. {@code timeout} is that of a call. */
    <T> T run(Set<String> names, long timeout, Supplier<T> call) {
        if (names.isEmpty()) {
            return call.get();
        }
        long deadline = Clock.after(timeout);
        Turn turn = join(names);
        BatonException outage = null;
        try {
            Threads.uninterruptibly(() -> turn.waiters.await(Clock.NEVER, () -> isFirst(turn, names)));
            // Otherwise each waiting call would add its own timeout to the wait of the others.
            if (turn.outage != null && Clock.until(deadline) <= 0) {
                outage = turn.outage;
                throw new UnavailableException(
                        "an earlier push with the same group or key has failed: " + outage.getMessage(), "");
            }
            return call.get();
        } catch (UnavailableException | OutcomeUnknownException e) {
            outage = outage == null ? e : outage;
            throw e;
        } finally {
            leave(turn, names, outage);
        }
    }

    private synchronized Turn join(Set<String> names) {
        Turn turn = new Turn();
        names.forEach(name ->
                queues.computeIfAbsent(name, key -> new LinkedHashSet<>()).add(turn));
        return turn;
    }

    private synchronized boolean isFirst(Turn turn, Set<String> names) {
        return names.stream().allMatch(name -> queues.get(name).iterator().next() == turn);
    }

    private synchronized void leave(Turn turn, Set<String> names, BatonException outage) {
        for (String name : names) {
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
