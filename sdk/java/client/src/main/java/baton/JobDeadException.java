package baton;

/** The job that {@link JobQueue#await} waited for is in the dead-letter queue. */
public final class JobDeadException extends BatonException {
    private static final long serialVersionUID = 1L;

    private final transient JobInfo job;

    JobDeadException(String queue, JobInfo job) {
        super(
                "job " + job.id() + " of queue \"" + queue + "\" failed in attempt " + job.attempt() + ": "
                        + job.lastError(),
                "");
        this.job = job;
    }

    /** Returns the job, with its failures. */
    public JobInfo job() {
        return job;
    }
}
