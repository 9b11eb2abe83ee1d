package baton;

/** Events that a {@link KeyWatch} needs were compacted. Read the keys again, and start a new watch. */
public final class CompactedException extends ConflictException {
    private static final long serialVersionUID = 1L;

    CompactedException(String message) {
        super(message);
    }
}
