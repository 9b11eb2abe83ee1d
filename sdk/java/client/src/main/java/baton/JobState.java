package baton;

/** The state of a job. */
public enum JobState {
    /** A state that this client does not know. */
    UNKNOWN,
    /** Ready to be claimed. */
    AVAILABLE,
    /** Claimed by a worker. */
    CLAIMED,
    /** Delayed, postponed, or in retry backoff. */
    DELAYED,
    /** Waiting for its group or for a set. */
    BLOCKED,
    /** In the dead-letter queue. */
    DEAD,
    /** Acknowledged, and kept by {@link QueuePolicy#completedRetention(java.time.Duration)}. */
    COMPLETED
}
