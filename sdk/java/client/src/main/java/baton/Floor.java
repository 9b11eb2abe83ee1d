package baton;

import java.io.IOException;
import java.net.ProtocolException;

/**
 * The check that the cluster is new enough for this client. An older member can ignore a field,
 * such as the filter of a purge.
 */
final class Floor {
    static final String CAPABILITIES_PATH = "/v1/capabilities";

    // The oldest cluster that this client supports.
    private static final int LEVEL = 22;
    private static final String VERSION = "0.2.0";

    /** Only success is remembered, so that the client works once an upgrade ends. */
    private volatile boolean isMet;

    boolean isMet() {
        return isMet;
    }

    boolean isDue(String path) {
        return !isMet && path.startsWith("/v1/") && !path.equals(CAPABILITIES_PATH);
    }

    /**
     * Throws unless a call may be sent to {@code path}. Until a check has passed, makes one attempt
     * to fetch the capabilities. The fetch is a step of the call's attempt, so it shares the call's
     * deadline and retries, but cannot put the call's outcome in doubt.
     */
    void check(String path, Call.Sender sender) throws IOException {
        if (isDue(path)) {
            verify(sender.send(new Call(CAPABILITIES_PATH, new Json(), Clock.NEVER)));
            isMet = true;
        }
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
