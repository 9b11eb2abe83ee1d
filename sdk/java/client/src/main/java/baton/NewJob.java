package baton;

import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;

/** A job to push. Instances are immutable. */
public final class NewJob {
    final Json fields;
    private final Map<String, String> headers;

    /** The effect of a push whose {@linkplain #key key} is in use. */
    public enum OnDuplicate {
        /** Pushes nothing. */
        SKIP,
        /** Pushes nothing unless the existing job is running. The new job then starts after that job has ended. */
        RUN_AFTER,
        /**
         * Like {@link #RUN_AFTER}, but a job that is still waiting gets the new payload, headers, limits and start
         * time, and its attempts are reset. A running job is superseded: it is deleted however
         * its attempt ends. A dead job is deleted at once.
         */
        REPLACE
    }

    private NewJob(Json fields, Map<String, String> headers) {
        this.fields = fields;
        this.headers = headers;
    }

    /** Returns a job with a text payload. */
    public static NewJob of(String payload) {
        return new NewJob(Json.of("text", Objects.requireNonNull(payload, "payload")), Map.of());
    }

    /** Returns a job with a binary payload. */
    public static NewJob of(byte[] payload) {
        return new NewJob(Json.of("data", payload.clone()), Map.of());
    }

    /**
     * Returns a job whose payload is a value, such as a record, as JSON. {@link Content#json} lists the types.
     *
     * @throws InvalidException if a part of the value has another type, or would not arrive intact
     */
    public static NewJob json(Object payload) {
        return of(JsonValues.encode(payload));
    }

    /** Sets the priority, from 0 (first) to 65535 (last). The default is 1000. */
    public NewJob priority(int priority) {
        return with("priority", priority);
    }

    /** Delays the job. Cannot be combined with a group. */
    public NewJob delay(Duration delay) {
        return with("delay_ms", Arguments.millis("delay", delay));
    }

    /**
     * Makes the job available at a time, by the server's clock. A past time means now. Cannot be combined with a delay
     * or a group.
     */
    public NewJob startAt(Instant time) {
        // Rounding up keeps the job from starting early.
        return with(
                "start_ms",
                time.isAfter(Instant.EPOCH) ? time.plusNanos(999_999).toEpochMilli() : 1L);
    }

    /** Sets the ordering group. The jobs of a group run one at a time, in push order. */
    public NewJob group(String group) {
        return with("group", group);
    }

    /** Sets the deduplication key. By default, a push has no effect while the queue has a job with the same key. */
    public NewJob key(String key) {
        return with("key", key);
    }

    /** Sets the effect of a push whose key is in use. The default is {@link OnDuplicate#SKIP}. */
    public NewJob onDuplicate(OnDuplicate mode) {
        return mode == OnDuplicate.SKIP
                ? new NewJob(fields.copy().without("on_duplicate"), headers)
                : with("on_duplicate", mode.name());
    }

    /** Sets the attempts after which the job is dead-lettered. Overrides the worker's option and the policy. */
    public NewJob attempts(int attempts) {
        return with("attempts", Arguments.positive("attempts", attempts));
    }

    /** Sets how long each attempt may take. Overrides the worker's option and the policy. */
    public NewJob timeLimit(Duration timeLimit) {
        return with("time_limit_ms", Arguments.positiveMillis("timeLimit", timeLimit));
    }

    /** Adds metadata, such as a W3C traceparent. A job can have 64 headers, with 8 KiB in total. */
    public NewJob header(String name, String value) {
        Map<String, String> extended = new HashMap<>(headers);
        extended.put(Objects.requireNonNull(name, "name"), Objects.requireNonNull(value, "value"));
        return new NewJob(fields, extended);
    }

    /** Sets the tenant, which follow-ups inherit. Within a priority, tenants take turns. */
    public NewJob tenant(String tenant) {
        return withName("tenant", tenant);
    }

    /** Adds the job to the set with this name, in the job's queue. A batch creates a set. */
    public NewJob partOf(String set) {
        return withName("part_of", set);
    }

    /** Blocks the job until the set has no unfinished part. Prefer {@link JobQueue#pushBatch}. */
    public NewJob after(String set) {
        return withName("after", set);
    }

    /** Lets a job that waits for a set start once every part has finished or is dead. See {@link Job#batch}. */
    public NewJob allowDeadParts() {
        return with("allow_dead_parts", true);
    }

    /** Like {@link #after}, but the set may be empty, because a batch has all of its parts. */
    NewJob afterBatch(String set) {
        return after(set).with("allow_empty_set", true);
    }

    /** Omits an empty name, which means that the option is not set. */
    private NewJob withName(String field, String name) {
        return "".equals(name) ? new NewJob(fields.copy().without(field), headers) : with(field, name);
    }

    private NewJob with(String name, Object value) {
        return new NewJob(fields.copy().with(name, value), headers);
    }

    /** Applies the push middleware, and returns the message. {@code parent} has the headers of a follow-up's parent. */
    Json encode(Context context, String queue, Map<String, String> parent) {
        Map<String, String> edited = new HashMap<>(headers);
        context.settings.pushMiddleware.forEach(middleware -> middleware.beforePush(queue, edited));
        // A tracestate is valid only with its traceparent.
        (edited.containsKey("traceparent") ? Stream.of("baggage") : Stream.of("baggage", "traceparent", "tracestate"))
                .filter(parent::containsKey)
                .forEach(name -> edited.putIfAbsent(name, parent.get(name)));
        return fields.copy().with("headers", edited.isEmpty() ? null : Map.copyOf(edited));
    }
}
