package baton;

/** No endpoint served the call, which had no effect. The message has each endpoint's last failure. */
public final class UnavailableException extends BatonException {
    private static final long serialVersionUID = 1L;

    UnavailableException(String message, String reason) {
        super(message, reason);
    }
}
