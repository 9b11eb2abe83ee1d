package baton;

import java.time.Duration;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.OptionalLong;

/** Settings that are stored with a queue, or changes to them. Instances are immutable. */
public final class QueuePolicy {
    final Json fields;

    /** Creates a policy that changes nothing. */
    public QueuePolicy() {
        this(new Json());
    }

    QueuePolicy(Json fields) {
        this.fields = fields;
    }

    /** Sets the number of attempts after which a job is dead-lettered, or 0 for unlimited. The default is 25. */
    public QueuePolicy attempts(int attempts) {
        return with("attempts", attempts);
    }

    /** Sets the backoff after the first failure, which doubles with each further one. The default is 1 s. */
    public QueuePolicy backoff(Duration backoff) {
        return with("backoff_ms", Arguments.millis("backoff", backoff));
    }

    /** Sets the maximum backoff. The default is 24 hours. */
    public QueuePolicy maxBackoff(Duration maxBackoff) {
        return with("backoff_max_ms", Arguments.millis("maxBackoff", maxBackoff));
    }

    /** Sets the random variation of the backoff, from 0 to 100. The default is 25. */
    public QueuePolicy jitterPercent(int percent) {
        return with("jitter_percent", percent);
    }

    /** Sets how long one attempt may take. */
    public QueuePolicy timeLimit(Duration timeLimit) {
        return with("time_limit_ms", Arguments.positiveMillis("timeLimit", timeLimit));
    }

    /** Sets the maximum number of directly pushed jobs that are not dead-lettered. Follow-ups are counted apart. */
    public QueuePolicy capacity(long capacity) {
        return with("capacity", capacity);
    }

    /** Sets how long a dead-lettered job is kept. */
    public QueuePolicy deadRetention(Duration retention) {
        return with("dead_retention_ms", Arguments.millis("deadRetention", retention));
    }

    /** Sets the maximum number of jobs that all workers together run at the same time. */
    public QueuePolicy concurrency(int concurrency) {
        return with("concurrency", concurrency);
    }

    /** Sets how long an acknowledged job and its output are kept. By default, they are not. */
    public QueuePolicy completedRetention(Duration retention) {
        return with("completed_retention_ms", Arguments.millis("completedRetention", retention));
    }

    /** Sets the maximum number of jobs that all workers together claim in each {@code period}. */
    public QueuePolicy rateLimit(int limit, Duration period) {
        return with("rate_limit", limit).with("rate_period_ms", Arguments.millis("period", period));
    }

    /** Sets how many of one tenant's jobs may run at once. Jobs without a tenant have no limit. */
    public QueuePolicy tenantConcurrency(int concurrency) {
        return with("tenant_concurrency", concurrency);
    }

    /** Sets how long the key of an acknowledged job stays in use, so that a repeated push adds nothing. */
    public QueuePolicy uniqueFor(Duration period) {
        return with("unique_for_ms", Arguments.millis("uniqueFor", period));
    }

    /** Returns the limit of attempts, if it is set. */
    public OptionalInt attempts() {
        return fields.optionalInt("attempts");
    }

    /** Returns the first backoff, if it is set. */
    public Optional<Duration> backoff() {
        return fields.duration("backoff_ms");
    }

    /** Returns the maximum backoff, if it is set. */
    public Optional<Duration> maxBackoff() {
        return fields.duration("backoff_max_ms");
    }

    /** Returns the variation of the backoff, if it is set. */
    public OptionalInt jitterPercent() {
        return fields.optionalInt("jitter_percent");
    }

    /** Returns the time limit of an attempt, if it is set. */
    public Optional<Duration> timeLimit() {
        return fields.duration("time_limit_ms");
    }

    /** Returns the capacity, if it is set. */
    public OptionalLong capacity() {
        return fields.has("capacity") ? OptionalLong.of(fields.number("capacity")) : OptionalLong.empty();
    }

    /** Returns the retention of dead-lettered jobs, if it is set. */
    public Optional<Duration> deadRetention() {
        return fields.duration("dead_retention_ms");
    }

    /** Returns the limit of concurrent jobs, if it is set. */
    public OptionalInt concurrency() {
        return fields.optionalInt("concurrency");
    }

    /** Returns the retention of completed jobs, if it is set. */
    public Optional<Duration> completedRetention() {
        return fields.duration("completed_retention_ms");
    }

    /** Returns the limit of claims in each period, if it is set. */
    public OptionalInt rateLimit() {
        return fields.optionalInt("rate_limit");
    }

    /** Returns the period of the rate limit, if it is set. */
    public Optional<Duration> ratePeriod() {
        return fields.duration("rate_period_ms");
    }

    /** Returns the limit of one tenant's concurrent jobs, if it is set. */
    public OptionalInt tenantConcurrency() {
        return fields.optionalInt("tenant_concurrency");
    }

    /** Returns how long the key of an acknowledged job stays in use, if it is set. */
    public Optional<Duration> uniqueFor() {
        return fields.duration("unique_for_ms");
    }

    private QueuePolicy with(String name, Object value) {
        return new QueuePolicy(fields.copy().with(name, value));
    }
}
