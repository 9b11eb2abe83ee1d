package baton;

/** The credentials are wrong, or the user lacks a permission. */
public final class DeniedException extends BatonException {
    private static final long serialVersionUID = 1L;

    DeniedException(String message, String reason) {
        super(message, reason);
    }
}
