package baton;

import java.nio.charset.StandardCharsets;

/** A key with its value. */
public final class KeyValue {
    final Json stored;

    KeyValue(Json stored) {
        this.stored = stored;
    }

    /** Returns the key, decoded as UTF-8. */
    public String key() {
        return new String(stored.bytes("key"), StandardCharsets.UTF_8);
    }

    /** Returns the value, decoded as UTF-8. */
    public String text() {
        return new String(bytes(), StandardCharsets.UTF_8);
    }

    /** Returns the value. */
    public byte[] bytes() {
        return stored.bytes("value");
    }

    /** Returns the revision of the key's last write. */
    public long revision() {
        return stored.number("mod_revision");
    }

    @Override
    public String toString() {
        return "key \"" + key() + "\" at revision " + revision();
    }
}
