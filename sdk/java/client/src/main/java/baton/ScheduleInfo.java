package baton;

import java.time.Instant;
import java.util.Optional;
import java.util.OptionalInt;

/**
 * A stored {@link Schedule} and its status.
 *
 * @param name name of the schedule
 * @param cron the crontab expression
 * @param bytes payload of the jobs
 * @param timeZone IANA name of the time zone, or "" for UTC
 * @param priority priority of the jobs, if it is set
 * @param missed policy for missed ticks
 * @param overlap policy for overlapping jobs
 * @param paused whether the schedule is paused
 * @param nextRun time of the next tick, unless the schedule is paused or has none
 * @param lastRun the latest run
 * @param lastSuccess time of the latest tick whose job succeeded
 * @param failures number of failed runs since the last success
 * @param problem reason that the schedule cannot run at present, or ""
 * @param tenant tenant of the jobs, or ""
 * @param key deduplication key of the jobs, or ""
 * @param attempts limit of attempts of the jobs, if it is set
 */
public record ScheduleInfo(
        String name,
        String cron,
        byte[] bytes,
        String timeZone,
        OptionalInt priority,
        Schedule.Missed missed,
        Schedule.Overlap overlap,
        boolean paused,
        Optional<Instant> nextRun,
        Optional<Run> lastRun,
        Optional<Instant> lastSuccess,
        int failures,
        String problem,
        String tenant,
        String key,
        OptionalInt attempts) {
    /** Creates the status of a schedule whose jobs have no tenant, key or limit of attempts. */
    public ScheduleInfo(
            String name,
            String cron,
            byte[] bytes,
            String timeZone,
            OptionalInt priority,
            Schedule.Missed missed,
            Schedule.Overlap overlap,
            boolean paused,
            Optional<Instant> nextRun,
            Optional<Run> lastRun,
            Optional<Instant> lastSuccess,
            int failures,
            String problem) {
        this(
                name,
                cron,
                bytes,
                timeZone,
                priority,
                missed,
                overlap,
                paused,
                nextRun,
                lastRun,
                lastSuccess,
                failures,
                problem,
                "",
                "",
                OptionalInt.empty());
    }

    /**
     * The run of one tick.
     *
     * @param scheduled time of the tick
     * @param jobId ID of the job, or "" if the tick pushed none
     * @param result the outcome so far
     * @param detail explanation of the result, such as the last error
     */
    public record Run(Instant scheduled, String jobId, Result result, String detail) {}

    /** The outcome of a run. */
    public enum Result {
        /** The outcome was not recorded, or this client does not know it. */
        UNKNOWN,
        /** The job is waiting for an attempt. */
        QUEUED,
        /** A worker has claimed the job. */
        RUNNING,
        /** The job was acknowledged. */
        SUCCEEDED,
        /** The job was dead-lettered. */
        FAILED,
        /** The tick pushed no job. */
        SKIPPED,
        /** The job was deleted. */
        CANCELLED
    }

    /** Returns the payload, decoded as {@link Content#text} does. */
    public String text() {
        return Content.decode(bytes);
    }

    static ScheduleInfo from(Json info) {
        Json schedule = info.object("schedule");
        Json run = info.object("last_run");
        return new ScheduleInfo(
                schedule.text("name"),
                schedule.text("cron"),
                Job.payload(schedule),
                schedule.text("time_zone"),
                schedule.optionalInt("priority"),
                schedule.choice("missed", Schedule.Missed.LAST),
                schedule.choice("overlap", Schedule.Overlap.ALLOW),
                schedule.flag("paused"),
                info.time("next_run_ms"),
                run.time("scheduled_ms")
                        .map(tick -> new Run(
                                tick, run.text("job"), run.choice("result", Result.UNKNOWN), run.text("detail"))),
                info.time("last_success_ms"),
                (int) info.number("failures"),
                info.text("problem"),
                schedule.text("tenant"),
                schedule.text("key"),
                schedule.optionalInt("attempts"));
    }
}
