package baton;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** Reads the status of a queue's jobs. */
final class JobLookup {
    private static final long POLL_WAIT = Clock.millis(Call.POLL_MILLIS);

    private final Context context;
    private final String queue;

    JobLookup(Context context, String queue) {
        this.context = context;
        this.queue = queue;
    }

    JobInfo get(String id) {
        try {
            return new JobInfo(context.transport.read("/v1/queue/job", request(id)));
        } catch (NotFoundException e) {
            throw explain(id, e);
        }
    }

    /** {@code selection} names the queue, and has the fields of a {@link JobFilter}, if any. */
    Stream<JobInfo> list(JobState state, String error, Json selection) {
        Json request = selection.copy().with("state", nameOf(state)).with("error", error);
        return Stream.iterate(
                        page(request, ""),
                        Objects::nonNull,
                        page -> page.text("next").isEmpty() ? null : page(request, page.text("next")))
                .flatMap(page -> page.list("jobs", Json.class).stream())
                .map(JobInfo::new);
    }

    /** Returns the name of a state in a request. */
    static String nameOf(JobState state) {
        if (state == JobState.UNKNOWN) {
            throw new InvalidException("invalid state UNKNOWN: use a state such as DEAD");
        }
        return state.name();
    }

    private Json page(Json request, String after) {
        return context.transport.read("/v1/queue/jobs", request.copy().with("after", after));
    }

    Optional<Content> await(String id, Duration timeout) throws InterruptedException {
        long deadline = Clock.after(timeout);
        while (true) {
            try {
                JobInfo job = poll(id, deadline);
                if (job.state() == JobState.COMPLETED) {
                    return job.output();
                } else if (job.state() == JobState.DEAD) {
                    throw new JobDeadException(queue, job);
                } else if (Clock.until(deadline) <= 0) {
                    throw new BusyException(
                            "job " + id + " of queue \"" + queue + "\" has not finished within " + timeout);
                }
            } catch (NotFoundException e) {
                throw explain(id, e);
            } catch (UnavailableException e) {
                if (Clock.until(deadline) <= 0) {
                    throw e;
                }
            }
        }
    }

    private JobInfo poll(String id, long deadline) throws InterruptedException {
        long wait = Math.max(0, Math.min(POLL_WAIT, Clock.until(deadline)));
        Json waiting = request(id).with("wait_ms", TimeUnit.NANOSECONDS.toMillis(wait + Clock.millis(1) - 1));
        Call call = new Call("/v1/queue/wait", waiting, Clock.after(wait + Transport.SHORT)).longPoll(wait);
        // A retry that waited as long again would overrun the deadline.
        call.retryWithoutWait(request(id));
        return new JobInfo(context.transport.runInterruptibly(call));
    }

    private NotFoundException explain(String id, NotFoundException error) {
        return new NotFoundException(
                "queue \"" + queue + "\" has no job \"" + id
                        + "\"; an acknowledged job is kept only for the policy's completedRetention",
                error.reason());
    }

    private Json request(String id) {
        return Json.of("queue", queue).with("id", id);
    }
}
