package baton;

import java.util.List;

/**
 * {@link JobQueue#pushMany} or {@link JobQueue#pushBatch} failed after it had pushed some jobs. The
 * cause is the error of the request that failed.
 */
public final class PartlyPushedException extends BatonException {
    private static final long serialVersionUID = 1L;

    private final transient List<JobQueue.Pushed> pushed;
    private final int uncertain;

    PartlyPushedException(List<JobQueue.Pushed> pushed, int uncertain, int total, BatonException cause) {
        super(
                "the first " + pushed.size() + " of " + total + " jobs were pushed, and "
                        + (uncertain > 0 ? "the next " + uncertain + " may have been" : "the rest were not") + ": "
                        + cause.getMessage(),
                cause.reason());
        initCause(cause);
        this.pushed = List.copyOf(pushed);
        this.uncertain = uncertain;
    }

    /** Returns the results of the first jobs, which were pushed. */
    public List<JobQueue.Pushed> pushed() {
        return pushed;
    }

    /** Returns the number of jobs after those that may or may not have been pushed. The remaining ones were not. */
    public int uncertain() {
        return uncertain;
    }
}
