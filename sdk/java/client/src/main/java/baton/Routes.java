package baton;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** Keeps the client on one endpoint until that fails, and later returns to the preferred one. */
final class Routes {
    /** The client returns to its preferred endpoint after one to three times this long without a failover. */
    private static final long FAILBACK_DELAY = Clock.millis(15_000);

    private final Threads threads;
    private final Predicate<Route> probe;
    /** The endpoints in this client's order of preference. */
    private final List<Addresses> ring = new ArrayList<>();

    private final AtomicBoolean hasDialed = new AtomicBoolean();
    private volatile Route current;
    private Future<?> failbackTimer;

    /** {@code probe} returns whether a route serves calls. */
    Routes(Settings settings, Threads threads, Predicate<Route> probe) {
        this.threads = threads;
        this.probe = probe;
        settings.endpoints.forEach(endpoint -> ring.add(new Addresses(endpoint, settings.endpointOrder)));
        if (settings.endpointOrder == EndpointOrder.RANDOM) {
            Collections.shuffle(ring);
        }
        current = new Route(ring.getFirst(), null);
    }

    Route current() {
        return current;
    }

    int size() {
        return ring.size();
    }

    /** Returns the configured endpoint with a URL, or null. */
    Addresses find(String url) {
        try {
            String wanted = Endpoint.parse(url, false).toString();
            return ring.stream()
                    .filter(each -> each.endpoint.toString().equalsIgnoreCase(wanted))
                    .findFirst()
                    .orElse(null);
        } catch (InvalidException e) {
            return null;
        }
    }

    /** Looks up every name at the first dial, so that no failover waits for DNS. */
    void noteDial() {
        if (!hasDialed.getAndSet(true)) {
            ring.forEach(Addresses::refresh);
        }
    }

    /** Returns a new route. Each step leads to the next endpoint, and each full round also to the next addresses. */
    Route after(Route from, int steps) {
        Addresses to = ring.get((ring.indexOf(from.addresses) + steps) % size());
        return new Route(to, to.after(to == from.addresses ? from.address : to.start, steps / size()));
    }

    void failOver(Route from) {
        failOver(from, after(from, 1));
    }

    /** Leaves {@code from}, unless another call already has. */
    void failOver(Route from, Route to) {
        if (move(from, to)) {
            from.addresses.start = from.addresses.after(from.address, 1);
            from.fail();
            scheduleFailback();
            Threads.LOG.log(Level.DEBUG, () -> "leaving " + describe(from.addresses));
        }
    }

    private synchronized boolean move(Route from, Route to) {
        boolean moves = current == from && !from.isRetired();
        if (moves) {
            current = to;
        } else {
            to.retire();
        }
        return moves;
    }

    private synchronized void scheduleFailback() {
        if (failbackTimer != null) {
            failbackTimer.cancel(false);
        }
        long delay = ThreadLocalRandom.current().nextLong(FAILBACK_DELAY, 3 * FAILBACK_DELAY);
        failbackTimer = threads.schedule(delay, () -> threads.request(this::failBack));
    }

    /** Returns to the preferred endpoint if it serves. Otherwise a rolling restart would leave its last member idle. */
    void failBack() {
        Route from = current;
        Route to = new Route(ring.getFirst(), null);
        if (probe.test(to) && move(from, to)) {
            from.retire();
        } else {
            to.retire();
            scheduleFailback();
        }
    }

    /** Names each endpoint with its last failure. */
    String describeFailures() {
        return ring.stream().map(Routes::describe).collect(Collectors.joining("; "));
    }

    private static String describe(Addresses each) {
        return each.endpoint + ": " + Objects.requireNonNullElse(each.failure, "no response in time");
    }

    synchronized void close() {
        current.retire();
    }
}
