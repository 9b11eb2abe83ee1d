package baton;

import java.time.Duration;
import java.util.Optional;

/**
 * A key with a lease of its own, which nothing renews. Its methods never affect a key that another client has created
 * under the same name. See {@link Keys#putIfAbsent}.
 */
public final class ExpiringKey {
    private final Context context;
    private final String key;
    private final String value;
    private long lease;
    private long createRevision;

    private ExpiringKey(Context context, String key, String value) {
        this.context = context;
        this.key = key;
        this.value = value;
    }

    static Optional<ExpiringKey> create(Context context, String key, String value, Duration ttl) {
        return Optional.of(new ExpiringKey(context, key, value)).filter(created -> created.expireIn(ttl));
    }

    /** Makes the key expire {@code ttl} from now, which may be earlier than before. Returns false if it is gone. */
    public synchronized boolean expireIn(Duration ttl) {
        // A lease cannot change its TTL, so the key moves to a new one. Sessions are the leases with a TTL in ms.
        Call open = Session.openCall(
                Arguments.positiveMillis("ttl", ttl), context.settings.label(), Clock.after(context.settings.timeout));
        long newLease = context.transport.run(open).number("session");
        Json put = Writes.key(key).with("value", Arguments.utf8(value)).with("lease", newLease);
        Json response;
        try {
            response =
                    context.transport.write("/v3/kv/txn", new Writes().put(put).onlyIf(isOurs()));
        } catch (BatonException e) {
            if (createRevision == 0) {
                // The key may have been created, and the caller gets no handle to delete it with.
                Session.revoke(context.transport, newLease);
            }
            throw e;
        }
        if (!response.flag("succeeded")) {
            Session.revoke(context.transport, newLease);
            return false;
        } else if (createRevision == 0) {
            createRevision = response.object("header").number("revision");
        } else {
            Session.revoke(context.transport, lease);
        }
        lease = newLease;
        return true;
    }

    /** Deletes the key. Returns false if it was already gone. */
    public synchronized boolean delete() {
        Json response =
                context.transport.write("/v3/kv/txn", new Writes().delete(key).onlyIf(isOurs()));
        Session.revoke(context.transport, lease);
        return response.flag("succeeded");
    }

    private Json isOurs() {
        return Writes.createdAt(Arguments.utf8(key), createRevision);
    }
}
