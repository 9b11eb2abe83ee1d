package baton;

/** A hold or a job has been lost. Stop all work that relies on it. */
public final class LostException extends BatonException {
    private static final long serialVersionUID = 1L;

    /** The cause of a loss. */
    public enum Code {
        /** The server gave no cause, or one that this client does not know. */
        CODE_UNSPECIFIED,
        /** The session has expired or was closed. */
        SESSION_EXPIRED,
        /** The client could not renew its session before the deadline. */
        RENEWAL_FAILED,
        /** This client or another one has released the hold. */
        RELEASED,
        /** Another registration has replaced this one, or a client has removed it. */
        REPLACED,
        /** The job has reached its time limit, or the hold its maximum hold time. */
        TIME_LIMIT,
        /** The user was deleted or has lost a permission. */
        PERMISSION_DENIED,
        /** The job was cancelled, or another client has ended its claim. */
        JOB_REMOVED,
        /** The claim on the job has ended, for example because the worker is stopping. */
        CLAIM_ENDED,
        /** The shard was not released within the drain timeout, or a client deleted the ownership. */
        REVOKED,
        /** The session is suspended, which needs a grace period. See {@link Hold#resume}. */
        SUSPENDED
    }

    private final Code code;

    LostException(Code code, String message) {
        this(code, message, "");
    }

    LostException(Code code, String message, String reason) {
        super(message, reason);
        this.code = code;
    }

    /** Returns the cause of the loss. */
    public Code code() {
        return code;
    }

    static LostException from(Json lost) {
        return new LostException(lost.choice("code", Code.CODE_UNSPECIFIED), lost.text("reason"));
    }

    /** Returns a copy that names the lost resource, so that each throw has its own stack trace. */
    LostException about(Object resource) {
        return new LostException(code, "lost " + resource + ": " + getMessage(), reason());
    }
}
