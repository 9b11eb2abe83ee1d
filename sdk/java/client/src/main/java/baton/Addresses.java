package baton;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.concurrent.ThreadLocalRandom;

/** Chooses among the addresses of each endpoint's name. */
final class Addresses {
    private final Map<Endpoint, Map<InetAddress, Long>> failedAt = new HashMap<>();
    private final EndpointOrder order;
    private final long seed = ThreadLocalRandom.current().nextLong();

    Addresses(EndpointOrder order) {
        this.order = order;
    }

    /** Resolves the name, and returns its addresses in this client's order of preference. */
    List<InetAddress> resolve(Endpoint endpoint) throws UnknownHostException {
        List<InetAddress> found = List.of(InetAddress.getAllByName(endpoint.host()));
        if (order == EndpointOrder.LISTED) {
            return found;
        }
        // The resolver lists the preferred address family first. A seeded rank survives round-robin DNS.
        Class<?> family = found.get(0).getClass();
        return found.stream()
                .sorted(Comparator.comparing((InetAddress each) -> !family.isInstance(each))
                        .thenComparingLong(each -> new SplittableRandom(seed + each.hashCode()).nextLong()))
                .toList();
    }

    /** Resolves the name, and returns the first address that never failed, or else the one that failed longest ago. */
    InetAddress choose(Endpoint endpoint) throws UnknownHostException {
        List<InetAddress> found = resolve(endpoint);
        synchronized (this) {
            Map<InetAddress, Long> failed = failuresOf(endpoint);
            failed.keySet().retainAll(found);
            return Collections.min(found, Comparator.comparing(each -> failed.getOrDefault(each, Long.MIN_VALUE)));
        }
    }

    synchronized void markFailed(Endpoint endpoint, InetAddress address) {
        failuresOf(endpoint).put(address, Clock.now());
    }

    synchronized void forgetFailures(Endpoint endpoint) {
        failedAt.remove(endpoint);
    }

    private Map<InetAddress, Long> failuresOf(Endpoint endpoint) {
        return failedAt.computeIfAbsent(endpoint, key -> new HashMap<>());
    }
}
