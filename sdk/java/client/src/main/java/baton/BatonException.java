package baton;

/** Base class of all errors of the client. */
public class BatonException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final String reason;

    BatonException(String message, String reason) {
        super(message);
        this.reason = reason;
    }

    /** Returns the server's {@code Error.Reason}, such as {@code QUEUE_FULL}, or "" if the client raised the error. */
    public String reason() {
        return reason;
    }

    /** Returns the exception for an error of the server that is not retried. */
    static BatonException of(String message, String reason) {
        return switch (reason) {
            case "INVALID_ARGUMENT" -> new InvalidException(message, reason);
            case "NOT_FOUND" -> new NotFoundException(message, reason);
            case "CONFLICT" -> new ConflictException(message, reason);
            case "BUSY" -> new BusyException(message, reason);
            case "DEADLOCK" -> new DeadlockException(message, reason);
            case "SESSION_EXPIRED" -> new LostException(LostException.Code.SESSION_EXPIRED, message, reason);
            case "NOT_HELD" -> new LostException(LostException.Code.RELEASED, message, reason);
            case "UNAUTHENTICATED", "AUTH_FAILED", "PERMISSION_DENIED" -> new DeniedException(message, reason);
            case "QUOTA_EXCEEDED" -> new QuotaExceededException(message, reason);
            case "QUEUE_FULL" -> new QueueFullException(message, reason);
            case "UNSUPPORTED" -> new UnsupportedException(message, reason);
            default -> new BatonException(message, reason);
        };
    }

    /** Returns whether the server has rejected the call, as opposed to the client giving up on it. */
    boolean isRefusal() {
        return !(this instanceof UnavailableException
                || this instanceof OutcomeUnknownException
                || this instanceof ClosedException);
    }

    /** Returns whether this can end a retry before a member looks up its ID, which leaves earlier attempts open. */
    boolean precedesDeduplication() {
        return isPermanent() || this instanceof QuotaExceededException;
    }

    /** Returns whether a retry would fail in the same way, unless something else changes. */
    boolean isPermanent() {
        return this instanceof InvalidException
                || this instanceof DeniedException
                || this instanceof UnsupportedException
                || this instanceof ClosedException;
    }
}
