package baton;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;

/** The key-value store. Reads are linearizable, and each write takes effect once however often it is retried. */
public final class Keys {
    private static final int PAGE_SIZE = 500;

    private final Context context;

    Keys(Context context) {
        this.context = context;
    }

    /** Returns a key, if it exists. */
    public Optional<KeyValue> get(String key) {
        return context.transport.read("/v3/kv/range", Writes.key(key)).list("kvs", Json.class).stream()
                .findFirst()
                .map(KeyValue::new);
    }

    /** Writes UTF-8 text, and returns the revision. */
    public long put(String key, String value) {
        return put(key, Arguments.utf8(value));
    }

    /** Writes a value, and returns the revision. */
    public long put(String key, byte[] value) {
        Json response = context.transport.write("/v3/kv/put", Writes.key(key).with("value", value));
        return response.object("header").number("revision");
    }

    /** Like {@link #put(String, byte[], Duration)}, for UTF-8 text. */
    public long put(String key, String value, Duration ttl) {
        return put(key, Arguments.utf8(value), ttl);
    }

    /** Writes a key that expires as in {@link #putIfAbsent(String, byte[], Duration)}, and returns the revision. */
    public long put(String key, byte[] value, Duration ttl) {
        return new ExpiringKey(context, key, value).put(ttl, List.of());
    }

    /** Deletes a key, and returns whether it existed. */
    public boolean delete(String key) {
        return context.transport.write("/v3/kv/deleterange", Writes.key(key)).number("deleted") > 0;
    }

    /** Returns all keys with a prefix, in key order and at one revision. */
    public List<KeyValue> list(String prefix) {
        Json request = prefixRange(prefix).with("limit", PAGE_SIZE);
        List<KeyValue> found = new ArrayList<>();
        while (true) {
            Json page = context.transport.read("/v3/kv/range", request);
            List<Json> entries = page.list("kvs", Json.class);
            entries.forEach(entry -> found.add(new KeyValue(entry)));
            if (!page.flag("more") || entries.isEmpty()) {
                return found;
            } else if (!request.has("revision")) {
                request.with("revision", page.object("header").number("revision"));
            }
            byte[] last = entries.getLast().bytes("key");
            request.with("key", Arrays.copyOf(last, last.length + 1));
        }
    }

    /** Writes a key if its value is {@code expected}, or for null if it does not exist. Returns whether it did. */
    public boolean compareAndSwap(String key, String expected, String value) {
        Json condition = expected == null
                ? Writes.createdAt(Arguments.utf8(key), 0)
                : Writes.key(key).with("target", "VALUE").with("value", Arguments.utf8(expected));
        return context.transport
                .write("/v3/kv/txn", new Writes().put(key, value).onlyIf(condition))
                .flag("succeeded");
    }

    /** Like {@link #putIfAbsent(String, byte[], Duration)}, for UTF-8 text. */
    public Optional<ExpiringKey> putIfAbsent(String key, String value, Duration ttl) {
        return putIfAbsent(key, Arguments.utf8(value), ttl);
    }

    /**
     * Creates a key that expires after {@code ttl}, whether or not this process lives. Returns nothing if the key
     * exists. The TTL must be at least {@link Client.Capabilities#minTtl}, and a leader failover can extend it.
     */
    public Optional<ExpiringKey> putIfAbsent(String key, byte[] value, Duration ttl) {
        ExpiringKey created = new ExpiringKey(context, key, value);
        // The read spares the usual loser of a race three writes.
        return get(key).isEmpty() && created.expireIn(ttl) ? Optional.of(created) : Optional.empty();
    }

    /** Watches the later changes of a key. */
    public KeyWatch watch(String key) {
        return watchRange(Writes.key(key), 0);
    }

    /** Watches the changes of a key, starting with those at {@code fromRevision}. */
    public KeyWatch watch(String key, long fromRevision) {
        return watchRange(Writes.key(key), Arguments.positive("fromRevision", fromRevision));
    }

    /** Like {@link #watch(String)}, for all keys with a prefix. */
    public KeyWatch watchPrefix(String prefix) {
        return watchRange(prefixRange(prefix), 0);
    }

    /** Like {@link #watch(String, long)}, for all keys with a prefix. */
    public KeyWatch watchPrefix(String prefix, long fromRevision) {
        return watchRange(prefixRange(prefix), Arguments.positive("fromRevision", fromRevision));
    }

    private KeyWatch watchRange(Json keys, long fromRevision) {
        return new KeyWatch(context, keys, fromRevision, KeyWatch.SILENCE_TIMEOUT);
    }

    private static Json prefixRange(String prefix) {
        byte[] start = Arguments.utf8(prefix);
        byte[] end = start.clone();
        if (start.length == 0) {
            start = new byte[1];
            end = start;
        } else {
            // UTF-8 has no byte 0xff, so this cannot overflow.
            end[end.length - 1]++;
        }
        return Json.of("key", start).with("range_end", end);
    }
}
