package baton;

import java.time.Duration;

/** Fails a job in a chosen way, when a handler throws it. Any other exception retries after the queue's backoff. */
public final class JobFailedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    final boolean permanent;
    /** Delay before the retry, or null for the queue's backoff. */
    final Long retryMillis;

    JobFailedException(String reason, boolean permanent, Long retryMillis) {
        super(reason);
        this.permanent = permanent;
        this.retryMillis = retryMillis;
    }

    /** Returns a failure that moves the job to the dead-letter queue at once. */
    public static JobFailedException permanent(String reason) {
        return new JobFailedException(reason, true, null);
    }

    /** Returns a failure that counts as an attempt, and retries the job after {@code delay}. */
    public static JobFailedException retryAfter(Duration delay, String reason) {
        return new JobFailedException(reason, false, Arguments.millis("delay", delay));
    }
}
