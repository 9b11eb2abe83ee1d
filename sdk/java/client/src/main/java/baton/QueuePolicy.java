package baton;

import java.time.Duration;

/** Changes to the settings that are stored with a queue. Instances are immutable. */
public final class QueuePolicy {
    final Json fields;

    /** Creates a policy that changes nothing. */
    public QueuePolicy() {
        this(new Json());
    }

    private QueuePolicy(Json fields) {
        this.fields = fields;
    }

    /** Sets the number of attempts after which a job is dead-lettered. */
    public QueuePolicy attempts(int attempts) {
        return with("attempts", attempts);
    }

    /** Sets the backoff after the first failure, which doubles with each further one. The default is 1 s. */
    public QueuePolicy backoff(Duration backoff) {
        return with("backoff_ms", Arguments.millis("backoff", backoff));
    }

    /** Sets the maximum backoff. The default is 10 minutes. */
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

    /** Sets the maximum number of jobs, not counting dead-lettered ones. */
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

    private QueuePolicy with(String name, Object value) {
        return new QueuePolicy(fields.copy().with(name, value));
    }
}
