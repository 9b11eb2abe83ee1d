package baton;

import java.io.IOException;
import java.net.ProtocolException;
import java.net.SocketTimeoutException;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The check that the cluster is new enough for this client. An older member can ignore a field,
 * such as the filter of a purge.
 */
final class Floor {
    static final String CAPABILITIES_PATH = "/v1/capabilities";

    // The oldest cluster that this client supports.
    private static final int LEVEL = 22;
    private static final String VERSION = "0.2.0";

    /** The fetching call of each endpoint. A hung endpoint must not delay calls to the others. */
    private final Map<Endpoint, Call> fetchers = new ConcurrentHashMap<>();

    private final Set<Call> waiting = ConcurrentHashMap.newKeySet();
    /** Only success is remembered, so that the client works once an upgrade ends. */
    private volatile boolean isMet;

    /**
     * Throws unless {@code call} may be sent. Until a check has passed, makes one attempt to fetch
     * the capabilities. The fetch is a step of the call's attempt, so it shares the call's deadline
     * and retries, but cannot put the call's outcome in doubt.
     */
    void check(Call call, Endpoint endpoint, Call.Sender sender) throws IOException, InterruptedException {
        if (isMet || !call.path.startsWith("/v1/") || call.path.equals(CAPABILITIES_PATH)) {
            return;
        }
        Call fetch = new Call(CAPABILITIES_PATH, new Json(), call.deadline);
        fetch.attemptTimeout = call.attemptTimeout;
        waiting.add(call);
        try {
            if (!takeTurn(call, endpoint)) {
                // The wait counts toward the attempt's timeout.
                long timeout = call.firstTimeout() * call.patience;
                fetch.deadline = Math.min(call.deadline, Clock.after(timeout));
                call.pause(timeout, () -> isMet || takeTurn(call, endpoint));
            }
            if (isMet) {
                return;
            } else if (fetchers.get(endpoint) != call) {
                throw new SocketTimeoutException("no response");
            }
            verify(sender.send(fetch));
            isMet = true;
        } finally {
            waiting.remove(call);
            if (fetchers.remove(endpoint, call)) {
                waiting.forEach(Call::wake);
            }
        }
    }

    private boolean takeTurn(Call call, Endpoint endpoint) {
        return fetchers.computeIfAbsent(endpoint, _ -> call) == call;
    }

    private static void verify(Json capabilities) throws ProtocolException {
        String member = capabilities.text("version");
        String cluster = capabilities.text("cluster_version");
        if (member.isEmpty()) {
            throw new ProtocolException("the response to " + CAPABILITIES_PATH + " has no version");
        } else if (capabilities.number("feature_level") < LEVEL) {
            throw new UnsupportedException(
                    "this client needs Baton %s or later, but the cluster runs %s: upgrade all members first"
                            .formatted(VERSION, cluster.isEmpty() ? member : cluster),
                    "");
        }
    }
}
