package baton;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** A job that a worker has claimed. A loss interrupts its handler. */
public final class Job extends Grant {
    private final Json fields;
    private final String queue;
    private final Map<String, Json> results = new ConcurrentHashMap<>();

    private final Session.Member member = this::lose;

    Job(Context context, Session session, String queue, Json fields) {
        super(context, session, "job " + fields.text("id") + " of queue \"" + queue + "\"");
        this.queue = queue;
        this.fields = fields;
    }

    @Override
    public long token() {
        return fields.number("fencing_token");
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
                : Observation.start(hooks, new Hook.Operation(Hook.Kind.JOB, "queue", queue, token(), id()));
    }

    List<Json> results() {
        return List.copyOf(results.values());
    }

    /** Returns a request that names this claim. */
    Json claim() {
        return Json.of("queue", queue).with("id", id()).with("fencing_token", token());
    }

    @Override
    void exceedLimit() {
        lose(new LostException(LostException.Code.TIME_LIMIT, "the job exceeded its time limit"));
    }
}
