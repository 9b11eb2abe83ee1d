package baton;

/** The queue's capacity would be exceeded. */
public final class QueueFullException extends BatonException {
    private static final long serialVersionUID = 1L;

    QueueFullException(String message, String reason) {
        super(message, reason);
    }
}
