package baton;

import java.util.List;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;

/**
 * What a key watch has seen of the cluster's history, to detect a reset or a restore. Either can keep the cluster's ID
 * and catch up with its revision, so the watch also repeats reads of past revisions.
 */
final class History {
    private static final int SAMPLE_KEYS = 8;

    private final Json keys;
    private final String cluster;
    private volatile long reached;
    private volatile Evidence sample;
    private volatile Evidence lastEvent;

    /** A read of a past revision, and the versions that it found. */
    record Evidence(Json request, List<String> found) {}

    /** Starts at the current revision. Here and below, {@code range} makes a Range call. */
    History(Json keys, UnaryOperator<Json> range) {
        this.keys = keys;
        Json response = range.apply(sampleRequest(0));
        cluster = response.object("header").text("cluster_id");
        reached = response.object("header").number("revision");
        sample = new Evidence(sampleRequest(reached), versions(response));
    }

    /** Returns the highest revision that the cluster is known to have reached. */
    long reached() {
        return reached;
    }

    synchronized void noteRevision(long revision) {
        reached = Math.max(reached, revision);
    }

    void noteEvent(Json kv, boolean exists) {
        Json request = Json.of("key", kv.text("key"))
                .with("revision", kv.number("mod_revision"))
                .with("keys_only", true);
        lastEvent = new Evidence(request, exists ? List.of(version(kv)) : List.of());
    }

    /** Reads a later sample, because a compaction makes an old one useless. */
    Evidence resample(long revision, UnaryOperator<Json> range) {
        Json request = sampleRequest(Math.min(revision, reached));
        return request.number("revision") <= sample.request.number("revision")
                ? sample
                : new Evidence(request, versions(range.apply(request)));
    }

    void noteSample(Evidence later) {
        sample = later;
    }

    private Json sampleRequest(long revision) {
        return keys.copy().with("limit", SAMPLE_KEYS).with("revision", revision).with("keys_only", true);
    }

    private static List<String> versions(Json response) {
        return response.list("kvs", Json.class).stream().map(History::version).toList();
    }

    /** Identifies a version of a key without its value, which may be large. */
    private static String version(Json kv) {
        return kv.text("key") + "@" + kv.number("mod_revision");
    }

    /** Returns how the cluster contradicts this history, or null if it does not. */
    String contradiction(UnaryOperator<Json> range) {
        Json header = range.apply(Json.of("key", keys.raw("key")).with("count_only", true))
                .object("header");
        if (!header.text("cluster_id").equals(cluster)) {
            return "its ID has changed";
        } else if (header.number("revision") < reached) {
            return "its revision went back from " + reached + " to " + header.number("revision");
        }
        return Stream.of(sample, lastEvent)
                .filter(evidence -> evidence != null && differs(evidence, range))
                .map(evidence -> "the data at revision " + evidence.request.number("revision") + " has changed")
                .findFirst()
                .orElse(null);
    }

    private static boolean differs(Evidence evidence, UnaryOperator<Json> range) {
        try {
            return !versions(range.apply(evidence.request)).equals(evidence.found);
        } catch (ConflictException e) {
            // The revision has been compacted.
            return false;
        }
    }
}
