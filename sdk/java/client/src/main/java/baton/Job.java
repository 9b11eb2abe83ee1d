package baton;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/** A job that a worker has claimed. A loss interrupts its handler. */
public final class Job extends Grant {
    final GrantState state;

    private final String queue;
    /** Whether the worker has a limit on attempts of its own. */
    private final boolean overridesPolicy;

    final JobEffects effects = new JobEffects();

    private final Json fields;
    private final ProgressReporter progress = new ProgressReporter(this);

    /** Set when the attempt begins to report its outcome. */
    final AtomicBoolean settling = new AtomicBoolean();

    /** Completes when the job is cancelled or reaches its time limit. */
    final CompletableFuture<Void> revoked = new CompletableFuture<>();

    private final Session.Member member = new Session.Member() {
        @Override
        public void lose(LostException cause) {
            state.lose(cause);
        }

        @Override
        public void refresh() {
            state.readClock();
        }

        @Override
        public boolean awaitsOutcome() {
            return !settling.get();
        }
    };
    private volatile long expiry = Clock.NEVER;

    Job(Context context, Session session, String queue, boolean overridesPolicy, Json fields) {
        state = new GrantState(context, session, "job " + fields.text("id") + " of queue \"" + queue + "\"") {
            @Override
            long deadline() {
                return Math.min(super.deadline(), expiry);
            }

            @Override
            void exceedLimit() {
                revoke(overdue());
            }
        };
        this.queue = queue;
        this.overridesPolicy = overridesPolicy;
        this.fields = fields;
        state.period = session.period();
        session.see(fields.number("fencing_token"));
    }

    @Override
    GrantState state() {
        return state;
    }

    @Override
    Run run() {
        return state.run;
    }

    @Override
    public long token() {
        return fields.number("fencing_token");
    }

    @Override
    Json effectSource() {
        return Json.of("job", id());
    }

    /** Returns the name of the job's queue. */
    public String queue() {
        return queue;
    }

    /** Returns the ID, which is unique within the queue and the same in every attempt. */
    public String id() {
        return fields.text("id");
    }

    /**
     * Returns the payload, decoded as {@link Content#text} does.
     *
     * @throws JobFailedException if the payload is not valid UTF-8, which dead-letters the job
     */
    public String text() {
        try {
            return Content.decode(bytes());
        } catch (InvalidException e) {
            throw JobFailedException.permanent(e.getMessage());
        }
    }

    /** Returns the payload. */
    public byte[] bytes() {
        return payload(fields);
    }

    /**
     * Decodes a JSON payload, as {@link Content#json} does.
     *
     * @throws JobFailedException if the payload is not JSON, which dead-letters the job, or does not fit the type. The
     *     job is then retried, because a newer worker may understand it.
     */
    public <T> T json(Class<T> type) {
        try {
            return JsonValues.decode(text(), type);
        } catch (InvalidException e) {
            throw new JobFailedException(e.getMessage(), !JsonValues.isValid(text()), null);
        }
    }

    /** Returns the headers that the job was pushed with. */
    public Map<String, String> headers() {
        return fields.textMap("headers");
    }

    /**
     * Returns when the job was pushed, unless its producer did not record the time. For the job of a {@link Schedule},
     * it is the tick, however late the job runs.
     */
    public Optional<Instant> enqueuedAt() {
        return fields.time("enqueued_ms");
    }

    /** Returns the number of this attempt, starting at 1. */
    public int attempt() {
        return (int) fields.number("attempt");
    }

    /** Returns the number of the last attempt, from the job, the worker or the queue's policy, or 0 if unlimited. */
    public int maxAttempts() {
        return (int) fields.number("max_attempts");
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

    /** Returns the tenant, or "". */
    public String tenant() {
        return fields.text("tenant");
    }

    /** Returns the set that the job is a part of, or "". */
    public String partOf() {
        return fields.text("part_of");
    }

    /** Returns the set that the job has waited for, or "". */
    public String after() {
        return fields.text("after");
    }

    /** Returns the outcome of the parts, if the job has waited for a set. */
    public Optional<BatchOutcome> batch() {
        return BatchOutcome.of(fields);
    }

    /** Sets a key that is written atomically with the acknowledgement, and not at all if the job fails or is lost. */
    public void setResult(String key, String value) {
        setResult(key, Arguments.utf8(value));
    }

    /** Like {@link #setResult(String, String)}, with a binary value. */
    public void setResult(String key, byte[] value) {
        effects.setResult(key, value);
    }

    /**
     * Sets the job's result for {@link JobQueue#await} and {@link JobQueue#job}. It is stored with the acknowledgement,
     * and dropped unless the queue's policy has a {@linkplain QueuePolicy#completedRetention(Duration) retention}.
     *
     * @throws InvalidException above 64 KiB
     * @throws LostException after the handler has returned
     */
    public void setOutput(String value) {
        setOutput(Arguments.utf8(value));
    }

    /** Like {@link #setOutput(String)}, with a binary value. */
    public void setOutput(byte[] value) {
        effects.setOutput(value);
    }

    /** Like {@link #setOutput(String)}, with a value that is encoded as in {@link NewJob#json}. */
    public void setJsonOutput(Object value) {
        setOutput(JsonValues.encode(value));
    }

    /**
     * Publishes the progress for {@link JobQueue#job} until the attempt ends. Neither blocks nor fails: the worker
     * writes the latest value in the background, at most once a second. Clamps {@code percent} to the range from 0 to
     * 100, and truncates {@code message} to 1000 characters.
     */
    public void reportProgress(int percent, String message) {
        progress.report(percent, message);
    }

    /**
     * Adds a follow-up: a job that is pushed atomically with the acknowledgement of this job, and thus exactly once.
     * Nothing is pushed if the attempt fails or the claim is lost. If the server refuses a follow-up, the attempt
     * fails with that reason. No capacity or quota refuses a follow-up: the server slows this job's
     * queue instead. Does no IO.
     *
     * <p>The follow-up passes through the client's push middleware, and inherits the headers traceparent, tracestate
     * and baggage unless it has its own.
     *
     * @throws InvalidException beyond 1000 follow-ups, or 1 MiB in total in their JSON encoding
     * @throws LostException after the handler has returned
     */
    public void thenPush(String queue, NewJob job) {
        Objects.requireNonNull(queue, "queue");
        addFollowUps(queue, List.of(job));
    }

    /** Like {@link #thenPush(String, NewJob)}, with a text payload. */
    public void thenPush(String queue, String payload) {
        thenPush(queue, NewJob.of(payload));
    }

    /**
     * Like {@link JobQueue#pushBatch}, as follow-ups. Returns the name of the batch's set. The
     * limits of {@link #thenPush(String, NewJob)} apply, and a call that throws adds no follow-up.
     */
    public String thenPushBatch(String queue, List<NewJob> parts, List<NewJob> then) {
        Objects.requireNonNull(queue, "queue");
        JobBatch batch = JobBatch.of(parts, then);
        addFollowUps(queue, batch.jobs());
        return batch.set();
    }

    private void addFollowUps(String queue, List<NewJob> jobs) {
        Map<String, String> parent = headers();
        effects.addFollowUps(
                queue,
                jobs.stream()
                        .map(job -> job.encode(state.context, queue, parent))
                        .toList());
    }

    static byte[] payload(Json job) {
        return job.has("data") ? job.bytes("data") : job.text("text").getBytes(StandardCharsets.UTF_8);
    }

    /** Makes the session report a loss to this job, and stay open until {@link #detach}. */
    void attach() {
        state.session.claims.add(claimKey(), this::revoke);
        state.session.add(member);
    }

    void detach() {
        state.session.claims.remove(claimKey());
        state.session.remove(member);
        state.finish();
    }

    Observation observe() {
        List<Hook> hooks = state.context.settings.hooks;
        return hooks.isEmpty()
                ? Observation.NONE
                : Observation.start(hooks, new Hook.Operation(Hook.Kind.JOB, "queue", queue(), token(), id()));
    }

    /** Ends the attempt for the application, once its handler has returned or will not start. */
    void conclude() {
        effects.seal();
        progress.stop();
        state.run.end();
        state.end();
        state.awaitListeners();
    }

    /** Returns a request that names this claim. */
    Json claim() {
        return claimKey().toRequest();
    }

    private Claims.Key claimKey() {
        return new Claims.Key(queue(), id(), token());
    }

    /** Returns the limit for FailJob, or 0 for the policy's. A worker's 1 would override the job's own limit. */
    int attemptLimit() {
        return overridesPolicy ? maxAttempts() : 0;
    }

    /** Returns whether the job is suspected of crashing its workers. */
    boolean isIsolated() {
        return fields.flag("isolated");
    }

    /** Returns whether this is the last attempt of a suspect. */
    boolean isExclusive() {
        return fields.flag("exclusive");
    }

    /** Returns when a suspect's isolation ends, given the start of its worker's oldest job. */
    long isolationEnd(long started) {
        long limit = Clock.millis(fields.number("isolation_ms"));
        return limit == 0 ? Clock.NEVER : started + limit;
    }

    /** Returns the time limit in nanoseconds, or 0 for none. */
    long timeLimit() {
        return Clock.millis(fields.number("time_limit_ms"));
    }

    /** Starts or moves the time limit. {@link #check} allows for {@code slack}, in which an extension can be found. */
    void expireIn(long nanos, long slack) {
        expiry = Clock.after(nanos);
        state.setLimit(nanos + slack);
    }

    LostException overdue() {
        long millis = TimeUnit.NANOSECONDS.toMillis(timeLimit());
        return new LostException(LostException.Code.TIME_LIMIT, "the job exceeded its time limit of " + millis + " ms");
    }

    /** Signals a loss after which the handler cannot succeed. */
    private void revoke(LostException cause) {
        revoked.complete(null);
        state.lose(cause);
    }
}
