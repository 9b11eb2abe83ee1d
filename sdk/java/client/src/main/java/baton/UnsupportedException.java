package baton;

/** The cluster is older than this client supports, or is not Baton. */
public final class UnsupportedException extends BatonException {
    private static final long serialVersionUID = 1L;

    UnsupportedException(String message, String reason) {
        super(message, reason);
    }
}
