package baton;

import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

/** A job queue with at-least-once delivery. A queue needs no prior creation. */
public final class JobQueue {
    private final Context context;
    private final String name;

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
     * The number of jobs in each state.
     *
     * @param available jobs that a worker can claim
     * @param claimed jobs that are running
     * @param delayed jobs that are delayed or in retry backoff
     * @param blocked jobs behind an earlier job of their group
     * @param dead jobs in the dead-letter queue
     * @param idleWorkers workers that are waiting for a job
     */
    public record Stats(long available, long claimed, long delayed, long blocked, long dead, long idleWorkers) {}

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
        /** Returns the payload, decoded as UTF-8. */
        public String text() {
            return new String(bytes, StandardCharsets.UTF_8);
        }
    }

    JobQueue(Context context, String name) {
        this.context = context;
        this.name = name;
    }

    /** Pushes a job with a text payload. */
    public Pushed push(String payload) {
        return push(NewJob.of(payload));
    }

    /** Pushes a job. */
    public Pushed push(NewJob job) {
        return Pushed.from(
                context.transport.write("/v1/queue/push", job.fields.copy().with("queue", name)));
    }

    /**
     * Pushes any number of jobs in order, in parts of at most 1 MB and 10,000 jobs. A part is refused as a whole if one
     * of its jobs is invalid or the queue is too full.
     *
     * @throws PartlyPushedException if a part other than the first fails
     */
    public List<Pushed> pushMany(List<NewJob> jobs) {
        return BulkPush.run(
                context.transport, name, jobs.stream().map(job -> job.fields).toList());
    }

    /** Starts a worker that runs up to {@code concurrency} jobs at a time. */
    public Worker work(int concurrency, Worker.Handler handler) {
        return worker().concurrency(concurrency).start(handler);
    }

    /** Returns a builder for a worker with further options. */
    public Worker.Builder worker() {
        return new Worker.Builder(context, name);
    }

    /** Counts the queue's jobs. */
    public Stats stats() {
        Json stats = context.transport.read("/v1/queue/stats", request());
        return new Stats(
                stats.number("free"),
                stats.number("taken"),
                stats.number("delayed"),
                stats.number("behind"),
                stats.number("dead"),
                stats.number("waiting"));
    }

    /** Changes the given settings for all clients, and keeps the others. */
    public void setPolicy(QueuePolicy policy) {
        context.transport.write("/v1/queue/policy", request().with("policy", policy.fields));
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
                        page -> deadAfter(page.get(page.size() - 1).id()))
                .flatMap(List::stream);
    }

    /** Requeues dead-lettered jobs with their attempts reset, and returns how many there were. */
    public int revive(List<String> ids) {
        return ids.isEmpty() ? 0 : revive(request().with("ids", ids));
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
        return (int) context.transport.write("/v1/queue/revive", request).number("revived");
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
