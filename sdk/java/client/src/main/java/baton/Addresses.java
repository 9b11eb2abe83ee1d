package baton;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Chooses among the addresses of each endpoint's name. */
final class Addresses {
    private final Map<Endpoint, Map<InetAddress, Long>> failedAt = new HashMap<>();

    /** Resolves the name, and returns the first address that never failed, or else the one that failed longest ago. */
    InetAddress choose(Endpoint endpoint) throws UnknownHostException {
        List<InetAddress> found = List.of(InetAddress.getAllByName(endpoint.host()));
        synchronized (this) {
            Map<InetAddress, Long> failed = failuresOf(endpoint);
            failed.keySet().retainAll(found);
            return Collections.min(found, Comparator.comparing(each -> failed.getOrDefault(each, Long.MIN_VALUE)));
        }
    }

    synchronized void markFailed(Endpoint endpoint, InetAddress address) {
        failuresOf(endpoint).put(address, Clock.now());
    }

    private Map<InetAddress, Long> failuresOf(Endpoint endpoint) {
        return failedAt.computeIfAbsent(endpoint, key -> new HashMap<>());
    }
}
