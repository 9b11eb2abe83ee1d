package baton;

/** The request conflicts with the stored state, such as a semaphore's limit or a latch's count. */
public sealed class ConflictException extends BatonException permits ClusterResetException, CompactedException {
    private static final long serialVersionUID = 1L;

    ConflictException(String message) {
        super(message, "");
    }

    ConflictException(String message, String reason) {
        super(message, reason);
    }
}
