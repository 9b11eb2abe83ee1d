package baton;

import java.io.IOException;
import java.net.InetAddress;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;

/** The connections to one address of an endpoint. The client has one route at a time, and each hedge has its own. */
final class Route {
    private static final int IDLE_MAX = 32;

    final Addresses addresses;
    /** Whether the route belongs to the {@link Shortcut}. */
    final boolean isShortcut;
    /** Null until an address is known. */
    volatile InetAddress address;
    /** When Baton last responded to a call. */
    volatile long heard = -1;

    private final Deque<Connection> idle = new ArrayDeque<>();
    private final Deque<Connection> idleRenewal = new ArrayDeque<>();
    /** The streams and long polls, which would keep waiting at a hung member. */
    private final Set<Exchange> waiting = ConcurrentHashMap.newKeySet();

    private final AtomicReference<Exchange> preparer = new AtomicReference<>();
    private final Waiters prepared = new Waiters();
    private volatile boolean retired;
    private volatile boolean failed;

    Route(Addresses addresses, InetAddress address) {
        this(addresses, address, false);
    }

    Route(Addresses addresses, InetAddress address, boolean isShortcut) {
        this.addresses = addresses;
        this.isShortcut = isShortcut;
        this.address = address;
    }

    /** Makes concurrent calls share a floor check or a login, without holding up their hedges. */
    void beginPreparing(Exchange exchange) throws IOException {
        exchange.await(prepared, Clock.NEVER, () -> preparer.compareAndSet(null, exchange));
    }

    void endPreparing(Exchange exchange) {
        if (preparer.compareAndSet(exchange, null)) {
            prepared.wake();
        }
    }

    /** Returns a connection for reuse, or null. */
    synchronized Connection takeIdle(Call.Lane lane) {
        // The session's stream would take the connection that the first acquisition needs next.
        while (lane != Call.Lane.WATCH && !idleOf(lane).isEmpty()) {
            Connection connection = idleOf(lane).removeFirst();
            if (!connection.isStale()) {
                return connection;
            }
            connection.close();
        }
        return null;
    }

    synchronized void recycle(Call.Lane lane, Connection connection) {
        // An idle client makes only renewals, so no other call would find the connections that the peer has closed.
        while (lane == Call.Lane.RENEWAL && !idle.isEmpty() && idle.getLast().isStale()) {
            idle.removeLast().close();
        }
        if (!retired && connection.isReusable() && idleOf(lane).size() < IDLE_MAX) {
            idleOf(lane).addFirst(connection);
        } else {
            connection.close();
        }
    }

    private Deque<Connection> idleOf(Call.Lane lane) {
        return lane == Call.Lane.RENEWAL || lane == Call.Lane.PROBE ? idleRenewal : idle;
    }

    void addWaiting(Exchange exchange) {
        waiting.add(exchange);
        abortIfLeft(exchange);
    }

    void removeWaiting(Exchange exchange) {
        waiting.remove(exchange);
    }

    /** Without a failure, only the session's stream moves. Other streams stay, so that their views remain current. */
    private void abortIfLeft(Exchange exchange) {
        if (failed || retired && exchange.call.lane == Call.Lane.WATCH) {
            exchange.abort();
        }
    }

    boolean isRetired() {
        return retired;
    }

    /** Closes the connections of a route that gets no further calls. Busy ones close once they are idle. */
    void retire() {
        synchronized (this) {
            retired = true;
            for (Deque<Connection> pool : List.of(idle, idleRenewal)) {
                pool.forEach(Connection::close);
                pool.clear();
            }
        }
        waiting.forEach(this::abortIfLeft);
    }

    /** Like {@link #retire}, and also ends the streams and long polls. */
    void fail() {
        failed = true;
        retire();
    }
}
