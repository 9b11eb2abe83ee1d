package baton;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** A job that a worker has claimed. A loss interrupts its handler. */
public final class Job extends Grant {
    final JobPoller.Terms terms;

    private final Json fields;
    private final Map<String, Json> results = new ConcurrentHashMap<>();

    private final Session.Member member = this::lose;
    private volatile long expiry = Clock.NEVER;

    Job(Context context, Session session, JobPoller.Terms terms, Json fields) {
        super(context, session, "job " + fields.text("id") + " of queue \"" + terms.queue() + "\"");
        this.terms = terms;
        this.fields = fields;
    }

    @Override
    public long token() {
        return fields.number("fencing_token");
    }

    /** Returns the name of the job's queue. */
    public String queue() {
        return terms.queue();
    }

    /** Returns the ID, which is unique within the queue and the same in every attempt. */
    public String id() {
        return fields.text("id");
    }

    /** Returns the payload, decoded as UTF-8. */
    public String text() {
        return new String(bytes(), StandardCharsets.UTF_8);
    }

    /** Returns the payload. */
    public byte[] bytes() {
        return payload(fields);
    }

    /** Returns the number of this attempt, starting at 1. */
    public int attempt() {
        return (int) fields.number("attempt");
    }

    /** Returns the number of the last attempt, from the job, the worker, the queue's policy or the default. */
    public int maxAttempts() {
        return attemptLimit() != 0 ? attemptLimit() : terms.policyAttempts();
    }

    /** Returns the reason for the last failure, or "". */
    public String lastError() {
        return fields.text("last_error");
    }

    /** Returns the ordering group, or "". */
    public String group() {
        return fields.text("group");
    }

    /** Returns the deduplication key, or "". */
    public String key() {
        return fields.text("key");
    }

    /** Sets a key that is written atomically with the acknowledgement, and not at all if the job fails or is lost. */
    public void setResult(String key, String value) {
        setResult(key, Arguments.utf8(value));
    }

    /** Like {@link #setResult(String, String)}, with a binary value. */
    public void setResult(String key, byte[] value) {
        // Encoding the key makes an invalid one fail in the handler, and not in the acknowledgement.
        Arguments.utf8(key);
        results.put(key, Json.of("key", key).with("data", value.clone()));
    }

    static byte[] payload(Json job) {
        return job.has("data") ? job.bytes("data") : job.text("text").getBytes(StandardCharsets.UTF_8);
    }

    /** Makes the session report a loss to this job, and stay open until {@link #detach}. */
    void attach() {
        session.claims.add(token(), this::lose);
        session.add(member);
    }

    void detach() {
        session.claims.remove(token());
        session.remove(member);
        finish();
    }

    Observation observe() {
        List<Hook> hooks = context.settings.hooks;
        return hooks.isEmpty()
                ? Observation.NONE
                : Observation.start(hooks, new Hook.Operation(Hook.Kind.JOB, "queue", queue(), token(), id()));
    }

    List<Json> results() {
        return List.copyOf(results.values());
    }

    /** Returns a request that names this claim. */
    Json claim() {
        return Json.of("queue", queue()).with("id", id()).with("fencing_token", token());
    }

    /** Returns the limit for FailJob, or 0 for the policy's. A worker's 1 would override the job's own limit. */
    int attemptLimit() {
        int own = (int) fields.number("max_attempts");
        return own != 0 ? own : terms.attempts();
    }

    /** Returns whether the job is suspected of crashing its workers, and must run alone. */
    boolean isIsolated() {
        return fields.flag("isolated");
    }

    boolean isLimitEnforced() {
        return fields.number("time_limit_ms") != 0;
    }

    /** Returns the time limit in nanoseconds, or 0 for none. */
    long timeLimit() {
        return isLimitEnforced() ? Clock.millis(fields.number("time_limit_ms")) : terms.timeLimit();
    }

    /** Starts or moves the time limit. {@link #check} allows for {@code slack}, in which an extension can be found. */
    void expireIn(long nanos, long slack) {
        expiry = Clock.after(nanos);
        setLimit(nanos + slack);
    }

    @Override
    long deadline() {
        return Math.min(super.deadline(), expiry);
    }

    LostException overdue() {
        long millis = TimeUnit.NANOSECONDS.toMillis(timeLimit());
        return new LostException(LostException.Code.TIME_LIMIT, "the job exceeded its time limit of " + millis + " ms");
    }

    @Override
    void exceedLimit() {
        lose(overdue());
    }
}
