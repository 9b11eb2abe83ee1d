package baton;

import java.time.Duration;
import java.util.Objects;

/** A job to push. Instances are immutable. */
public final class NewJob {
    final Json fields;

    private NewJob(Json fields) {
        this.fields = fields;
    }

    /** Returns a job with a text payload. */
    public static NewJob of(String payload) {
        return new NewJob(Json.of("text", Objects.requireNonNull(payload, "payload")));
    }

    /** Returns a job with a binary payload. */
    public static NewJob of(byte[] payload) {
        return new NewJob(Json.of("data", payload.clone()));
    }

    /** Sets the priority, from 0 (first) to 65535 (last). The default is 1000. */
    public NewJob priority(int priority) {
        return with("priority", priority);
    }

    /** Delays the job. Cannot be combined with a group. */
    public NewJob delay(Duration delay) {
        return with("delay_ms", Arguments.millis("delay", delay));
    }

    /** Sets the ordering group. The jobs of a group run one at a time, in push order. */
    public NewJob group(String group) {
        return with("group", group);
    }

    /** Sets the deduplication key. A push has no effect while the queue has a job with the same key. */
    public NewJob key(String key) {
        return with("key", key);
    }

    private NewJob with(String name, Object value) {
        return new NewJob(fields.copy().with(name, value));
    }
}
