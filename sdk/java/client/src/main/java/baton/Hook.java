package baton;

/**
 * An observer of a client, for metrics and tracing. See {@link Client.Builder#hook}. Implementations must be
 * thread-safe and should not block. A hook's exception is logged and has no other effect.
 */
public interface Hook {
    /** The kind of an operation. */
    enum Kind {
        /** The request for a hold, including the wait and all retries. */
        ACQUIRE,
        /** The time from a grant until the release or the loss, whichever comes first. */
        HOLD,
        /** One attempt at a job, including the report of its result. */
        JOB
    }

    /** How an operation ended. */
    enum Outcome {
        /** The resource was acquired, the hold released, or the job acknowledged. */
        OK,
        /** The resource was not free in time. */
        BUSY,
        /** The hold or the job, or an enclosing one, was lost. */
        LOST,
        /** The waiter was interrupted, the job was postponed, or the candidate, worker or client was closed. */
        CANCELLED,
        /** A call, a callback or a handler failed. */
        ERROR
    }

    /**
     * An operation that is starting.
     *
     * @param kind kind of the operation
     * @param resource "lock", "semaphore", "election" or "queue"
     * @param name name of the resource, or the first name of a multi-lock
     * @param token fencing token, or 0 for an acquisition
     * @param jobId ID of the job, or ""
     */
    record Operation(Kind kind, String resource, String name, long token, String jobId) {}

    /** The receiver of an operation's outcome. */
    @FunctionalInterface
    interface Completion {
        /** Called exactly once, in any thread. {@code error} is null if there was none. */
        void end(Outcome outcome, Throwable error);
    }

    /** Receives each change of the session's state, like a listener of {@link Client#onState}. */
    default void onState(SessionState state) {}

    /** Called in the thread that acquires the resource or handles the job. May return null to ignore the outcome. */
    default Completion start(Operation operation) {
        return null;
    }
}
