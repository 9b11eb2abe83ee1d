package baton;

/** The object does not exist. */
public final class NotFoundException extends BatonException {
    private static final long serialVersionUID = 1L;

    NotFoundException(String message, String reason) {
        super(message, reason);
    }
}
