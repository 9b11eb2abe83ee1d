package baton;

import java.util.ArrayList;
import java.util.List;

/** Puts and deletes for one transaction. Not thread-safe. See {@link Hold#write}. */
public final class Writes {
    private final List<Json> operations = new ArrayList<>();
    private final List<String> putKeys = new ArrayList<>();

    /** Creates an empty transaction. */
    public Writes() {}

    /** Adds a put of UTF-8 text. */
    public Writes put(String key, String value) {
        return put(key, Arguments.utf8(value));
    }

    /** Adds a put. */
    public Writes put(String key, byte[] value) {
        put(key(key).with("value", value.clone()));
        putKeys.add(key);
        return this;
    }

    Writes put(Json request) {
        operations.add(Json.of("request_put", request));
        return this;
    }

    /** Adds a delete. */
    public Writes delete(String key) {
        operations.add(Json.of("request_delete_range", key(key)));
        return this;
    }

    List<String> putKeys() {
        return putKeys;
    }

    static Json key(String key) {
        return Json.of("key", Arguments.utf8(key));
    }

    /** Returns the condition that a key was created at a revision, or for 0 that it does not exist. */
    static Json createdAt(byte[] key, long revision) {
        return Json.of("key", key).with("target", "CREATE").with("create_revision", revision);
    }

    Json onlyIf(Json condition) {
        return onlyIf(List.of(condition));
    }

    Json onlyIf(List<Json> conditions) {
        return Json.of("compare", conditions).with("success", operations);
    }
}
