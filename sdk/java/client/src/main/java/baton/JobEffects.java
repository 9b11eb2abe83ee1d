package baton;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** What a handler has added to the acknowledgement of its job. */
final class JobEffects {
    private static final int MAX_OUTPUT_BYTES = 64 << 10;
    private static final int MAX_FOLLOW_UPS = 1000;
    /** Leaves room for the output and the results within the server's default request limit of 1.5 MiB. */
    private static final int MAX_FOLLOW_UP_BYTES = 1 << 20;

    private static final String REMEDY = "push one follow-up whose handler pushes the rest";

    private final Map<String, Json> results = new HashMap<>();
    private final List<Json> followUps = new ArrayList<>();
    private long followUpBytes;
    private Json output;
    private boolean sealed;

    synchronized void setResult(String key, byte[] value) {
        // Encoding the key makes an invalid one fail in the handler, and not in the acknowledgement.
        Arguments.utf8(key);
        results.put(key, Json.of("key", key).with("data", value.clone()));
    }

    synchronized void setOutput(byte[] value) {
        checkOpen();
        if (value.length > MAX_OUTPUT_BYTES) {
            throw new InvalidException("the output has " + value.length + " bytes, but must have at most "
                    + MAX_OUTPUT_BYTES + "; store it elsewhere and output a reference");
        }
        output = Json.of("data", value.clone());
    }

    /** Adds all of the jobs or none, because the handler may catch the error and succeed. */
    synchronized void addFollowUps(String queue, List<Json> jobs) {
        checkOpen();
        List<Json> added = jobs.stream()
                .map(job -> Json.of("queue", queue).with("job", job))
                .toList();
        long total = followUpBytes + added.stream().mapToLong(Json::size).sum();
        if (followUps.size() + added.size() > MAX_FOLLOW_UPS) {
            throw new InvalidException("a job must have at most " + MAX_FOLLOW_UPS + " follow-ups; " + REMEDY);
        } else if (total > MAX_FOLLOW_UP_BYTES) {
            throw new InvalidException("the follow-ups would have " + total + " bytes, but must have at most "
                    + MAX_FOLLOW_UP_BYTES + "; use smaller payloads, or " + REMEDY);
        }
        followUps.addAll(added);
        followUpBytes = total;
    }

    private void checkOpen() {
        if (sealed) {
            throw new LostException(LostException.Code.RELEASED, "the job's handler has already returned");
        }
    }

    /** Refuses later outputs and follow-ups, which would not be sent. */
    synchronized void seal() {
        sealed = true;
    }

    synchronized boolean isEmpty() {
        return output == null && !hasWrites();
    }

    synchronized boolean hasWrites() {
        return !results.isEmpty() || hasFollowUps();
    }

    private boolean hasFollowUps() {
        return !followUps.isEmpty();
    }

    /** Adds the effects to an AcknowledgeJob request. */
    synchronized Json addTo(Json request) {
        return request.with("results", List.copyOf(results.values()))
                .with("output", output)
                .with("follow_ups", hasFollowUps() ? List.copyOf(followUps) : null);
    }
}
