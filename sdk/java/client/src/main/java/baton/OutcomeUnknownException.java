package baton;

/** A write was sent but never answered, so it may or may not have taken effect. */
public final class OutcomeUnknownException extends BatonException {
    private static final long serialVersionUID = 1L;

    OutcomeUnknownException(String message, String reason) {
        super(message, reason);
    }
}
