package baton;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.concurrent.Future;

/** Sends the short calls of a busy client to the leader, which its own member has named. */
final class Shortcut {
    /** Bounds how long a busy client overlooks a failure of its own member, which reports the grants to its waiters. */
    private static final long HINT_LIFETIME = Clock.millis(2000);
    /** Divides the hedge delay into the timeout of an attempt, which so ends long before a hung leader is replaced. */
    private static final int ATTEMPTS_PER_HEDGE = 5;
    /** Keeps a client that cannot reach the leader from losing that timeout at each hint. */
    private static final long SHUN_PERIOD = Clock.millis(60_000);
    /** Time after the last hint at which the connections to the leader are closed. */
    private static final long IDLE_TIMEOUT = Clock.millis(60_000);

    private static final List<String> UNBATCHED_PATHS = List.of("/v1/queue/push-all", "/v1/session/release");

    private final Transport transport;
    private volatile Hint hint;

    private record Hint(Route from, Route leader, long expiry) {}

    Shortcut(Transport transport) {
        this.transport = transport;
    }

    /** Records a Baton-Leader header of the client's endpoint, if one of its URLs is another configured endpoint. */
    synchronized void note(Route from, String urls) {
        for (String url : urls.split(",")) {
            Addresses named = transport.routes.find(url);
            if (named != null && named != from.addresses && from == transport.routes.current()) {
                if (hint != null && hint.leader.addresses != named) {
                    close();
                }
                Route leader = hint == null ? new Route(named, null, true) : hint.leader;
                hint = new Hint(from, leader, Clock.after(HINT_LIFETIME));
                return;
            }
        }
    }

    /** Makes an attempt at the leader, without hedges. Returns null if the call stays at {@code from}. */
    Outcome attempt(Call call, Route from) {
        Hint current = hint;
        if (current != null && Clock.until(current.expiry) < -IDLE_TIMEOUT) {
            close();
        }
        if (current == null
                || current.from != from
                || Clock.until(current.expiry) <= 0
                || Clock.until(current.leader.addresses.shunnedUntil) > 0
                || !isShort(call)) {
            return null;
        }
        Exchange exchange = new Exchange(transport, call, current.leader, 0);
        long limit = Math.min(transport.hedgeDelayOf(call) / ATTEMPTS_PER_HEDGE, Clock.until(call.deadline));
        Future<?> timeout = transport.threads.schedule(limit, exchange::abort);
        try {
            call.onCancel(exchange::abort);
            return exchange.run();
        } finally {
            timeout.cancel(false);
        }
    }

    private static boolean isShort(Call call) {
        return call.lane == Call.Lane.BATCH
                || call.lane != Call.Lane.ALONE && Batch.PATHS.contains(call.path)
                || UNBATCHED_PATHS.contains(call.path);
    }

    /** Returns whether a failure came from the leader, and the client's member may serve the call instead. */
    static boolean fallsBack(Call call, Outcome failure) {
        Route route = failure.exchange().route;
        boolean fallsBack =
                route.isShortcut && (!failure.isFinal(call) || failure.reason().equals("UNAUTHENTICATED"));
        if (fallsBack && !call.isOver()) {
            route.addresses.shunnedUntil = Clock.after(SHUN_PERIOD);
            Threads.LOG.log(Level.DEBUG, () -> "leader " + route.addresses.endpoint + ": " + failure.describe());
        }
        return fallsBack;
    }

    /** Drops the hint, and closes the connections to the leader. */
    synchronized void close() {
        if (hint != null) {
            hint.leader.retire();
            hint = null;
        }
    }
}
