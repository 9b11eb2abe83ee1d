package baton;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** A job and its status, as {@link JobQueue#job} has read it. Instances are immutable. */
public final class JobInfo {
    private final Json info;
    private final Json job;

    /**
     * The progress of a running job.
     *
     * @param percent from 0 to 100
     * @param message description of the current step
     */
    public record Progress(int percent, String message) {}

    /**
     * A failed or abandoned attempt.
     *
     * @param attempt number of the attempt, starting at 1
     * @param error reason for the failure
     * @param stackTrace the stack trace, or "" if the worker sent none
     * @param failedAt when the failure was recorded
     * @param worker label of the worker
     */
    public record Failure(int attempt, String error, String stackTrace, Instant failedAt, String worker) {}

    /**
     * Identifies a job.
     *
     * @param queue name of the queue
     * @param id ID of the job
     */
    public record Ref(String queue, String id) {}

    JobInfo(Json info) {
        this.info = info;
        job = info.object("job");
    }

    /** Returns the ID. */
    public String id() {
        return job.text("id");
    }

    /** Returns the state. */
    public JobState state() {
        return info.choice("state", JobState.UNKNOWN);
    }

    /** Returns the payload, which is empty for a completed job whose payload exceeded 64 KiB. */
    public Content payload() {
        return new Content(job);
    }

    /** Returns the headers. */
    public Map<String, String> headers() {
        return job.textMap("headers");
    }

    /** Returns the ordering group, or "". */
    public String group() {
        return job.text("group");
    }

    /** Returns the deduplication key, or "". */
    public String key() {
        return job.text("key");
    }

    /** Returns the tenant, or "". */
    public String tenant() {
        return job.text("tenant");
    }

    /** Returns the set that the job is a part of, or "". */
    public String partOf() {
        return job.text("part_of");
    }

    /** Returns the set that the job waits for or has waited for, or "". */
    public String after() {
        return job.text("after");
    }

    /** Returns the state of the parts, if the job waits or has waited for a set. */
    public Optional<BatchOutcome> batch() {
        return BatchOutcome.of(job);
    }

    /** Returns whether the job is dead, and a newer job with its key has been pushed. */
    public boolean superseded() {
        return job.flag("superseded");
    }

    /** Returns the priority. */
    public int priority() {
        return (int) info.number("priority");
    }

    /** Returns the number of attempts that have started. */
    public int attempt() {
        return (int) job.number("attempt");
    }

    /** Returns the reason for the last failure, or "". */
    public String lastError() {
        return job.text("last_error");
    }

    /** Returns the last five failed attempts, oldest first. */
    public List<Failure> failures() {
        return info.list("failures", Json.class).stream()
                .map(each -> new Failure(
                        (int) each.number("attempt"),
                        each.text("error"),
                        each.text("stack_trace"),
                        Instant.ofEpochMilli(each.number("failed_ms")),
                        each.text("worker")))
                .toList();
    }

    /** Returns when the job was pushed, like {@link Job#enqueuedAt}. */
    public Optional<Instant> enqueuedAt() {
        return job.time("enqueued_ms");
    }

    /** Returns when a delayed job becomes available, except for a waiting suspect or successor. */
    public Optional<Instant> dueAt() {
        return info.time("due_ms");
    }

    /** Returns when the job was completed or dead-lettered. */
    public Optional<Instant> finishedAt() {
        return info.time("completed_ms").or(() -> info.time("died_ms"));
    }

    /** Returns the label of the worker that has claimed the job, or "". */
    public String worker() {
        return info.text("worker");
    }

    /** Returns the last {@link Job#reportProgress} of a claimed job. */
    public Optional<Progress> progress() {
        return info.optionalObject("progress")
                .map(progress -> new Progress((int) progress.number("percent"), progress.text("message")));
    }

    /** Returns the {@linkplain Job#setOutput(String) output} of a completed job. */
    public Optional<Content> output() {
        return info.optionalObject("output").map(Content::new);
    }

    /** Returns the jobs that were pushed with the acknowledgement of a completed job. */
    public List<Ref> followUps() {
        return info.list("follow_ups", Json.class).stream()
                .map(each -> new Ref(each.text("queue"), each.text("id")))
                .toList();
    }

    @Override
    public String toString() {
        return "job " + id() + " (" + state() + ")";
    }
}
