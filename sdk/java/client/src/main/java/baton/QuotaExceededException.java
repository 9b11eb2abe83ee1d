package baton;

/** A quota or the store's size limit would be exceeded. */
public final class QuotaExceededException extends BatonException {
    private static final long serialVersionUID = 1L;

    QuotaExceededException(String message, String reason) {
        super(message, reason);
    }
}
