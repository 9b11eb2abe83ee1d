package baton;

/** The client has been closed. */
public final class ClosedException extends BatonException {
    private static final long serialVersionUID = 1L;

    ClosedException(String message) {
        super(message, "");
    }
}
