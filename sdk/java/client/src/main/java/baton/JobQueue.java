package baton;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** A job queue with at-least-once delivery. A queue needs no prior creation. */
public final class JobQueue {
    /** A bulk call responds only after the last job, and a retry counts only its own changes. */
    private static final long BULK_WAIT = Clock.millis(20_000);

    private final Context context;
    private final String name;
    private final JobLookup lookup;

    /**
     * The result of a push.
     *
     * @param id ID of the job
     * @param existed whether nothing was pushed, because the queue has a job with the same key
     */
    public record Pushed(String id, boolean existed) {
        static Pushed from(Json response) {
            return new Pushed(response.text("id"), response.flag("existed"));
        }
    }

    /**
     * The result of {@link #pushBatch}.
     *
     * @param set name of the batch's set, for {@link JobFilter#ofSet}
     * @param parts the result for each part
     * @param then the result for each waiting job
     */
    public record PushedBatch(String set, List<Pushed> parts, List<Pushed> then) {}

    /**
     * The number of jobs in each state.
     *
     * @param available jobs that a worker can claim
     * @param claimed jobs that are running
     * @param delayed jobs that are delayed or in retry backoff
     * @param blocked jobs that wait for their group or for a set
     * @param dead jobs in the dead-letter queue
     * @param idleWorkers workers that are waiting for a job
     */
    public record Stats(long available, long claimed, long delayed, long blocked, long dead, long idleWorkers) {
        static Stats from(Json stats) {
            return new Stats(
                    stats.number("free"),
                    stats.number("taken"),
                    stats.number("delayed"),
                    stats.number("behind"),
                    stats.number("dead"),
                    stats.number("waiting"));
        }
    }

    /**
     * The settings and the job counts of a queue.
     *
     * @param stats the number of unfinished and dead-lettered jobs
     * @param completed the number of completed jobs that are retained
     * @param policy the stored policy
     * @param paused whether delivery is paused
     * @param oldestAge how long the oldest available job has waited, if there is one
     */
    public record Info(Stats stats, long completed, QueuePolicy policy, boolean paused, Optional<Duration> oldestAge) {}

    /**
     * The job counts of a tenant.
     *
     * @param tenant name of the tenant
     * @param available available jobs, including those that the tenant's limit holds back
     * @param claimed jobs that are running
     */
    public record TenantInfo(String tenant, long available, long claimed) {}

    /**
     * A set that a job waits for.
     *
     * @param name name of the set
     * @param parts unfinished parts, including the dead ones
     * @param dead parts in the dead-letter queue
     * @param waitingJob ID of a job that waits for the set
     * @param total as in {@link BatchOutcome}
     * @param finished as in {@link BatchOutcome}
     */
    public record JobSetInfo(String name, long parts, long dead, String waitingJob, long total, long finished) {
        /** Creates a set without a finished part. */
        public JobSetInfo(String name, long parts, long dead, String waitingJob) {
            this(name, parts, dead, waitingJob, parts, 0);
        }
    }

    /**
     * A job in the dead-letter queue.
     *
     * @param id ID of the job
     * @param bytes the payload
     * @param attempts number of attempts that were made
     * @param lastError reason for the last failure
     * @param since when the job was dead-lettered
     */
    public record DeadJob(String id, byte[] bytes, int attempts, String lastError, Instant since) {
        /** Returns the payload, decoded as {@link Content#text} does. */
        public String text() {
            return Content.decode(bytes);
        }
    }

    JobQueue(Context context, String name) {
        this.context = context;
        this.name = name;
        lookup = new JobLookup(context, name);
    }

    /** Pushes a job with a text payload. */
    public Pushed push(String payload) {
        return push(NewJob.of(payload));
    }

    /** Pushes a job. A client's pushes that share a group or a key take effect in the order of the calls. */
    public Pushed push(NewJob job) {
        Json encoded = encode(job);
        Json request = encoded.copy().with("queue", name);
        Supplier<List<Pushed>> send = () -> List.of(Pushed.from(context.transport.write("/v1/queue/push", request)));
        return pushInOrder(List.of(encoded), batchable(encoded), send).get(0);
    }

    /**
     * Pushes any number of jobs in order, above 2 MiB of JSON in parts of at most 1 MB and 10,000 jobs. A smaller
     * batch is also split if it is refused for its size. The queue's capacity admits or refuses the whole list, and a
     * part is refused if one of its jobs is invalid.
     *
     * @throws PartlyPushedException if a part other than the first fails
     */
    public List<Pushed> pushMany(List<NewJob> jobs) {
        List<Json> encoded = jobs.stream().map(this::encode).toList();
        return pushInOrder(encoded, null, () -> BulkPush.run(context.transport, name, encoded));
    }

    /**
     * Pushes {@code parts}, and the jobs in {@code then}, which start once no part is unfinished.
     * There may be no parts. A dead part blocks a waiting job that lacks {@link NewJob#allowDeadParts},
     * until it is revived or deleted by ID.
     *
     * <p>The batch is admitted and sent as in {@link #pushMany}, and the waiting jobs go last. Give
     * the jobs {@linkplain NewJob#key keys} to make the call safe to repeat: it then adds no job that
     * is unfinished, or within {@link QueuePolicy#uniqueFor(Duration)}.
     *
     * @throws InvalidException if {@code then} is empty, or a job has {@link NewJob#partOf} or
     *     {@link NewJob#after}
     * @throws PartlyPushedException if a request other than the first fails
     */
    public PushedBatch pushBatch(List<NewJob> parts, List<NewJob> then) {
        JobBatch batch = JobBatch.of(parts, then);
        List<Pushed> pushed = pushMany(batch.jobs());
        return new PushedBatch(
                batch.set(), pushed.subList(0, parts.size()), pushed.subList(parts.size(), pushed.size()));
    }

    private Json encode(NewJob job) {
        return job.encode(context, name, Map.of());
    }

    /** Sends jobs after the earlier pushes that share a group or a key with them. A queue's name contains no slash. */
    private List<Pushed> pushInOrder(
            List<Json> jobs, CallOrder.Batchable<Pushed> batchable, Supplier<List<Pushed>> send) {
        Set<String> names = new HashSet<>();
        for (Json job : jobs) {
            Stream.of("group", "key")
                    .filter(field -> !job.text(field).isEmpty())
                    .forEach(field -> names.add(orderName(job, field)));
        }
        return context.pushOrder.run(names, batchable, context.settings.timeout, send);
    }

    private String orderName(Json job, String field) {
        return name + "/" + field + "/" + job.text(field);
    }

    /** Returns null if the job must be pushed alone. */
    private CallOrder.Batchable<Pushed> batchable(Json job) {
        boolean fits = !job.text("group").isEmpty() && job.size() <= Batch.CALL_BYTES_MAX;
        return fits ? new CallOrder.Batchable<>(orderName(job, "group"), job, this::pushTogether) : null;
    }

    private List<Pushed> pushTogether(List<Json> jobs) {
        try {
            List<Pushed> pushed = BulkPush.run(context.transport, name, jobs);
            if (pushed.size() == jobs.size()) {
                return pushed;
            }
        } catch (BatonException e) {
            // These refusals have no effect, and may not apply to each job alone.
            if (e instanceof QueueFullException || e.precedesDeduplication()) {
                return List.of();
            }
            throw e;
        }
        throw new OutcomeUnknownException("the response to a batch lacks a result", "");
    }

    /**
     * Returns a job in any state.
     *
     * @throws NotFoundException if the job was cancelled or never pushed, or was acknowledged and is not retained
     */
    public JobInfo job(String id) {
        return lookup.get(id);
    }

    /** Returns the jobs in a state. The stream fetches pages as it is consumed, so it is not one snapshot. */
    public Stream<JobInfo> jobs(JobState state) {
        return jobs(state, "");
    }

    /** Like {@link #jobs(JobState)}, for the jobs whose last error contains a text, ignoring case. */
    public Stream<JobInfo> jobs(JobState state, String error) {
        return lookup.list(state, error, request());
    }

    /** Like {@link #jobs(JobState)}, for the jobs of a tenant or a set. */
    public Stream<JobInfo> jobs(JobState state, JobFilter filter) {
        return jobs(state, "", filter);
    }

    /** Like {@link #jobs(JobState, String)}, for the jobs of a tenant or a set. */
    public Stream<JobInfo> jobs(JobState state, String error, JobFilter filter) {
        return lookup.list(state, error, filter.addTo(request()));
    }

    /**
     * Waits through retries and outages until a job is completed, and returns its output, if it has one. The queue's
     * policy must have a {@linkplain QueuePolicy#completedRetention(Duration) retention}.
     *
     * @throws JobDeadException if the job is dead-lettered
     * @throws BusyException if the job has not finished at the timeout
     * @throws UnavailableException if the cluster is unavailable at the timeout
     * @throws NotFoundException like {@link #job}
     */
    public Optional<Content> await(String id, Duration timeout) throws InterruptedException {
        return lookup.await(id, timeout);
    }

    /** Starts a worker that runs up to {@code concurrency} jobs at a time. */
    public Worker work(int concurrency, Worker.Handler handler) {
        return worker().concurrency(concurrency).start(handler);
    }

    /** Returns a builder for a worker with further options. */
    public Worker.Builder worker() {
        return new Worker.Builder(context).queue(name, 1);
    }

    /** Counts the queue's jobs. */
    public Stats stats() {
        return Stats.from(context.transport.read("/v1/queue/stats", request()));
    }

    /** Returns the queue's policy, pause state and job counts. */
    public Info info() {
        Json info = context.transport.read("/v1/queue/get", request());
        Json stats = info.object("stats");
        return new Info(
                Stats.from(stats),
                stats.number("completed"),
                new QueuePolicy(info.object("policy")),
                info.flag("paused"),
                info.duration("oldest_age_ms"));
    }

    /**
     * Returns a queue that this queue's follow-ups have overfilled, or "". The tenants that feed
     * it are slowed until it has room.
     */
    public String heldBackBy() {
        // Not a component of Info, because a new component breaks record patterns.
        return context.transport.read("/v1/queue/get", request()).text("held_back_by");
    }

    /** Returns the ten tenants with the most available and claimed jobs, largest first. */
    public List<TenantInfo> tenants() {
        return context.transport.read("/v1/queue/get", request()).list("tenants", Json.class).stream()
                .map(each -> new TenantInfo(each.text("tenant"), each.number("available"), each.number("claimed")))
                .toList();
    }

    /** Returns up to ten awaited sets: first those with the most dead parts, then the largest. */
    public List<JobSetInfo> sets() {
        return context.transport.read("/v1/queue/get", request()).list("sets", Json.class).stream()
                .map(each -> new JobSetInfo(
                        each.text("name"),
                        each.number("parts"),
                        each.number("dead"),
                        each.text("waiting_job"),
                        each.number("total"),
                        each.number("finished")))
                .toList();
    }

    /** Changes the given settings for all clients, and keeps the others. */
    public void setPolicy(QueuePolicy policy) {
        writePolicy(request(), policy);
    }

    /** Like {@link #setPolicy}, but restores the other settings to their defaults. */
    public void replacePolicy(QueuePolicy policy) {
        writePolicy(request().with("reset", true), policy);
    }

    private void writePolicy(Json request, QueuePolicy policy) {
        context.transport.write("/v1/queue/policy", request.with("policy", policy.fields));
    }

    /** Stops the delivery of jobs until {@link #resume}. Pushes are still accepted, and running jobs can finish. */
    public void pause() {
        context.transport.write("/v1/queue/pause", request());
    }

    /** Resumes the delivery of jobs. */
    public void resume() {
        context.transport.write("/v1/queue/resume", request());
    }

    /**
     * Deletes the jobs in the given states, by default in all except {@link JobState#CLAIMED}, and returns how many
     * there were. Keeps the policy and the schedules. A call that fails may have deleted some jobs.
     */
    public long purge(JobState... states) {
        return purge(request(), states);
    }

    /** Like {@link #purge(JobState...)}, for the jobs of a tenant or a set. */
    public long purge(JobFilter filter, JobState... states) {
        return purge(filter.addTo(request()), states);
    }

    private long purge(Json request, JobState[] states) {
        request.with("states", Stream.of(states).map(JobLookup::nameOf).toList());
        return bulkWrite("/v1/queue/purge", request).number("purged");
    }

    private Json bulkWrite(String path, Json request) {
        Call call = new Call(path, request, Clock.after(context.settings.timeout + BULK_WAIT));
        return context.transport.run(call.write().longPoll(BULK_WAIT));
    }

    /** Ends the delay or retry backoff of jobs, and returns how many became available. */
    public int runNow(List<String> ids) {
        return ids.isEmpty()
                ? 0
                : (int) context.transport
                        .write("/v1/queue/run-now", request().with("ids", ids))
                        .number("promoted");
    }

    /** Deletes jobs in any state, and returns how many there were. The worker of a running job loses it. */
    public int cancel(List<String> ids) {
        return (int) context.transport
                .write("/v1/queue/cancel", request().with("ids", ids))
                .number("cancelled");
    }

    /** Returns the dead-letter queue, ordered by ID. The stream fetches pages as it is consumed. */
    public Stream<DeadJob> dead() {
        return Stream.iterate(
                        deadAfter(""),
                        page -> !page.isEmpty(),
                        page -> deadAfter(page.getLast().id()))
                .flatMap(List::stream);
    }

    /**
     * Requeues dead-lettered jobs with their attempts reset, and returns how many there were. A
     * {@linkplain JobInfo#superseded superseded} job is skipped, as is one whose key is in use.
     */
    public int revive(List<String> ids) {
        return revive(ids, false);
    }

    /**
     * Like {@link #revive(List)}, but with {@code force} also requeues superseded jobs. An older
     * payload then runs after the newer one.
     */
    public int revive(List<String> ids, boolean force) {
        return ids.isEmpty() ? 0 : revive(request().with("ids", ids).with("force", force));
    }

    /** Like {@link #revive(List)}, for the whole dead-letter queue. */
    public int reviveAll() {
        return revive(request().with("all", true));
    }

    /** Creates or replaces a schedule. A paused schedule stays paused. */
    public ScheduleInfo setSchedule(String schedule, Schedule definition) {
        return writeSchedule(schedule, definition.fields.copy());
    }

    /** Suspends a schedule. Ticks that pass meanwhile push no job. */
    public ScheduleInfo pauseSchedule(String schedule) {
        return writeSchedule(schedule, Json.of("paused", true));
    }

    /** Resumes a paused schedule. */
    public ScheduleInfo resumeSchedule(String schedule) {
        return writeSchedule(schedule, Json.of("paused", false));
    }

    /** Deletes a schedule, and returns whether it existed. Its jobs stay in the queue. */
    public boolean deleteSchedule(String schedule) {
        return context.transport
                .write("/v1/schedule/delete", inQueue(Json.of("name", schedule)))
                .flag("deleted");
    }

    /** Returns all schedules of the queue with their status. */
    public List<ScheduleInfo> schedules() {
        List<ScheduleInfo> found = new ArrayList<>();
        String after = "";
        do {
            Json page = context.transport.read("/v1/schedule/list", inQueue(Json.of("after", after)));
            page.list("schedules", Json.class).forEach(info -> found.add(ScheduleInfo.from(info)));
            after = page.text("next");
        } while (!after.isEmpty());
        return found;
    }

    private ScheduleInfo writeSchedule(String schedule, Json fields) {
        Json request = Json.of("schedule", inQueue(fields.with("name", schedule)));
        return ScheduleInfo.from(context.transport.write("/v1/schedule/set", request));
    }

    /** To the schedule calls, an empty name means all queues, or the cron jobs of {@code batonctl run}. */
    private Json inQueue(Json fields) {
        if (name == null || name.isEmpty()) {
            throw new InvalidException("the queue name must not be empty");
        }
        return fields.with("queue", name);
    }

    private int revive(Json request) {
        return (int) bulkWrite("/v1/queue/revive", request).number("revived");
    }

    private List<DeadJob> deadAfter(String id) {
        return context.transport.read("/v1/queue/dead", request().with("after", id)).list("jobs", Json.class).stream()
                .map(JobQueue::deadJob)
                .toList();
    }

    private static DeadJob deadJob(Json dead) {
        Json job = dead.object("job");
        Instant since = Instant.ofEpochMilli(dead.number("since_ms"));
        return new DeadJob(
                job.text("id"), Job.payload(job), (int) job.number("attempt"), job.text("last_error"), since);
    }

    private Json request() {
        return Json.of("queue", name);
    }
}
