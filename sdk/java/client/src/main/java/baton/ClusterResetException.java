package baton;

/** The cluster was reset or restored during a {@link KeyWatch}. Read the keys again, and start a new watch. */
public final class ClusterResetException extends ConflictException {
    private static final long serialVersionUID = 1L;

    ClusterResetException(String message) {
        super(message);
    }
}
