package baton;

/** Waiting would deadlock. The message describes the cycle. */
public final class DeadlockException extends BatonException {
    private static final long serialVersionUID = 1L;

    DeadlockException(String message, String reason) {
        super(message, reason);
    }
}
