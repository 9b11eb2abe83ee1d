package baton;

/**
 * A change of a key. The events of one transaction share a revision.
 *
 * @param type kind of the change
 * @param kv the key, the revision of the change, and the new value, which is empty for a deletion
 */
public record KeyEvent(Type type, KeyValue kv) {
    /** The kind of a change. */
    public enum Type {
        /** The key was created or overwritten. */
        PUT,
        /** The key was deleted or has expired. */
        DELETE
    }
}
