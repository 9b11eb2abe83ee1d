package baton;

/** A shard must move. The worker still owns it, so fenced writes work until the handler returns. */
public final class HandoffException extends BatonException {
    private static final long serialVersionUID = 1L;

    HandoffException(String message) {
        super(message, "");
    }
}
