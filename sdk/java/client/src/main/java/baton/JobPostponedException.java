package baton;

import java.time.Duration;

/** Puts a job back for a delay, when a handler throws it. It does not use an attempt, and is not a failure. */
public final class JobPostponedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    final long delayMillis;

    /** Creates an exception that makes the job available again after {@code delay}. */
    public JobPostponedException(Duration delay) {
        super("the job is postponed by " + delay);
        // Without a delay, the job would keep its position and be claimed again at once.
        delayMillis = Math.max(1, Arguments.millis("delay", delay));
    }
}
