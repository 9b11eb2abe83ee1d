package baton;

/** An argument or a setting is invalid. */
public final class InvalidException extends BatonException {
    private static final long serialVersionUID = 1L;

    InvalidException(String message) {
        super(message, "");
    }

    InvalidException(String message, String reason) {
        super(message, reason);
    }
}
