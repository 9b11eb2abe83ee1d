package baton;

import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Objects;

/** A schedule, which pushes a job at each tick. Instances are immutable. See {@link JobQueue#setSchedule}. */
public final class Schedule {
    final Json fields;

    /** The policy for ticks that pass while the cluster is unavailable. */
    public enum Missed {
        /** Pushes a job for the latest tick, if it is at most 30 s late. */
        SKIP,
        /** Pushes a job for the latest tick. */
        LAST,
        /** Pushes a job for every tick. */
        ALL
    }

    /** The policy for a tick whose previous job is still in the queue. */
    public enum Overlap {
        /** Pushes a job, which may run concurrently. */
        ALLOW,
        /** Skips the tick. */
        FORBID,
        /** Pushes a job, which runs after the previous one. */
        SERIALIZE
    }

    private Schedule(Json fields) {
        this.fields = fields;
    }

    /** Returns a schedule for a crontab expression, which may start with a field for the seconds. */
    public static Schedule cron(String expression) {
        return new Schedule(Json.of("cron", Objects.requireNonNull(expression, "expression")));
    }

    /** Sets a text payload. The default is empty. */
    public Schedule payload(String payload) {
        return with("data", Arguments.utf8(payload));
    }

    /** Sets a binary payload. */
    public Schedule payload(byte[] payload) {
        return with("data", payload.clone());
    }

    /** Sets the time zone, which must have an IANA name. The default is UTC. */
    public Schedule timeZone(ZoneId zone) {
        return with("time_zone", zone.equals(ZoneOffset.UTC) ? "UTC" : zone.getId());
    }

    /** Sets the {@linkplain NewJob#priority priority} of the jobs. */
    public Schedule priority(int priority) {
        return with("priority", priority);
    }

    /** Sets the policy for missed ticks. The default is {@link Missed#LAST}. */
    public Schedule missed(Missed policy) {
        return with("missed", policy.name());
    }

    /** Sets the policy for overlapping jobs. The default is {@link Overlap#ALLOW}. */
    public Schedule overlap(Overlap policy) {
        return with("overlap", policy.name());
    }

    /** Sets the {@linkplain NewJob#tenant tenant} of the jobs. */
    public Schedule tenant(String tenant) {
        return with("tenant", tenant);
    }

    /** Sets the {@linkplain NewJob#key key} of the jobs. A tick is skipped while an unfinished job has it. */
    public Schedule key(String key) {
        return with("key", key);
    }

    /** Sets the {@linkplain NewJob#attempts attempts} of the jobs. */
    public Schedule attempts(int attempts) {
        return with("attempts", Arguments.positive("attempts", attempts));
    }

    private Schedule with(String name, Object value) {
        return new Schedule(fields.copy().with(name, value));
    }
}
