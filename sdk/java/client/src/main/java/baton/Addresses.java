package baton;

import java.io.IOException;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.Comparator;
import java.util.List;
import java.util.SplittableRandom;
import java.util.concurrent.ThreadLocalRandom;

/** Remembers the addresses of an endpoint's name, so that a DNS outage delays no connection. */
final class Addresses {
    final Endpoint endpoint;
    /** The address of the endpoint's next route, or null for the preferred one. */
    volatile InetAddress start;
    /** The endpoint's last failure, or null after a success. */
    volatile String failure;
    /** The time until which the endpoint is not used as a {@link Shortcut}. */
    volatile long shunnedUntil;

    private final EndpointOrder order;
    private final long seed = ThreadLocalRandom.current().nextLong();
    private final Waiters waiters = new Waiters();
    /** In this client's order of preference. */
    private volatile List<InetAddress> known = List.of();

    private volatile String lookupFailure;
    private volatile Thread lookup;

    Addresses(Endpoint endpoint, EndpointOrder order) {
        this.endpoint = endpoint;
        this.order = order;
    }

    /** Returns the address of a new connection. Starts a lookup, but waits for it only if no address is known. */
    InetAddress resolve(Exchange exchange, long deadline) throws IOException {
        if (endpoint.isNumeric()) {
            return InetAddress.getByName(endpoint.host());
        }
        refresh();
        boolean ended = exchange.await(waiters, deadline, () -> !known.isEmpty() || lookup == null);
        if (known.isEmpty()) {
            throw new UnknownHostException(ended ? lookupFailure : "the lookup of " + endpoint.host() + " timed out");
        }
        return after(exchange.route.address, 0);
    }

    /** Returns the address some steps after another, or null. An unknown address stands for the preferred one. */
    InetAddress after(InetAddress address, int steps) {
        List<InetAddress> ring = known;
        int index = address == null ? 0 : Math.max(0, ring.indexOf(address));
        return ring.isEmpty() ? null : ring.get((index + steps) % ring.size());
    }

    /** Starts a lookup unless one is in progress. It ignores interrupts, so a closing client does not wait for it. */
    synchronized void refresh() {
        if (lookup == null && !endpoint.isNumeric()) {
            lookup = Thread.ofPlatform().daemon().name("baton-dns").start(this::lookUp);
        }
    }

    private void lookUp() {
        try {
            known = rank(List.of(InetAddress.getAllByName(endpoint.host())));
        } catch (UnknownHostException e) {
            lookupFailure = e.getMessage();
        } finally {
            synchronized (this) {
                lookup = null;
            }
            waiters.wake();
        }
    }

    private List<InetAddress> rank(List<InetAddress> found) {
        if (order == EndpointOrder.LISTED) {
            return found;
        }
        // The resolver lists the preferred address family first. A seeded rank survives round-robin DNS.
        Class<?> family = found.getFirst().getClass();
        return found.stream()
                .sorted(Comparator.comparing((InetAddress each) -> !family.isInstance(each))
                        .thenComparingLong(each -> new SplittableRandom(seed + each.hashCode()).nextLong()))
                .toList();
    }
}
