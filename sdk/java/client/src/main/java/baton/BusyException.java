package baton;

/** The resource was not free: a try found it held, or the timeout passed. */
public final class BusyException extends BatonException {
    private static final long serialVersionUID = 1L;

    BusyException(String message) {
        super(message, "");
    }

    BusyException(String message, String reason) {
        super(message, reason);
    }
}
