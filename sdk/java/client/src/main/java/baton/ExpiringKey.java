package baton;

import java.time.Duration;
import java.util.List;

/**
 * A key with a lease of its own, which nothing renews. Its methods never affect a key that another client has created
 * under the same name. See {@link Keys#putIfAbsent}.
 */
public final class ExpiringKey {
    private final Context context;
    private final String key;
    private final byte[] value;
    /** Serializes the changes. It is held during calls. */
    private final Object lock = new Object();

    private long lease;
    private long createRevision;

    ExpiringKey(Context context, String key, byte[] value) {
        this.context = context;
        this.key = key;
        this.value = value.clone();
    }

    /** Makes the key expire {@code ttl} from now, which may be earlier than before. Returns false if it is gone. */
    public boolean expireIn(Duration ttl) {
        synchronized (lock) {
            long revision = put(ttl, List.of(isOurs()));
            if (createRevision == 0) {
                createRevision = revision;
            }
            return revision != 0;
        }
    }

    /** Writes the key with a new lease, and returns the revision, or 0 if a condition does not hold. */
    long put(Duration ttl, List<Json> conditions) {
        return put(ttl, conditions, false);
    }

    private long put(Duration ttl, List<Json> conditions, boolean isRetry) {
        Json put = Writes.key(key).with("value", value);
        // A lease cannot change its TTL, so the key moves to a new one. Sessions are the leases with a TTL in ms.
        Call open = Session.openCall(
                Arguments.positiveMillis("ttl", ttl), context.settings.label(), Clock.after(context.settings.timeout));
        long newLease = context.transport.run(open).number("session");
        Call call = context.transport
                .newCall(
                        "/v3/kv/txn",
                        new Writes().put(put.with("lease", newLease)).onlyIf(conditions))
                .write();
        Json response;
        try {
            response = context.transport.run(call);
        } catch (BatonException e) {
            if (e.reason().equals("SESSION_EXPIRED")) {
                String message = "the TTL of " + ttl.toMillis() + " ms passed before the write";
                if (call.isUncertain()) {
                    throw new OutcomeUnknownException(message + " was confirmed", "");
                } else if (isRetry) {
                    throw new UnavailableException(message + "; raise the TTL", "");
                }
                return put(ttl, conditions, true);
            }
            // An unconfirmed creation is undone, because the caller gets no handle. Undoing an overwrite would leave
            // neither value.
            if (!call.isUncertain() || createRevision == 0 && !conditions.isEmpty()) {
                revoke(newLease);
            }
            throw e;
        }
        if (!response.flag("succeeded")) {
            revoke(newLease);
            return 0;
        } else if (lease != 0) {
            revoke(lease);
        }
        lease = newLease;
        return response.object("header").number("revision");
    }

    /** Deletes the key. Returns false if it was already gone. */
    public boolean delete() {
        synchronized (lock) {
            Call call = context.transport
                    .newCall("/v3/kv/txn", new Writes().delete(key).onlyIf(isOurs()))
                    .write();
            Json response = context.transport.run(call);
            revoke(lease);
            return response.flag("succeeded");
        }
    }

    /** Continues in the background, because the lease may have a key and last for hours. */
    private void revoke(long unused) {
        if (!Session.revoke(context.transport, unused, Clock.after(Transport.SHORT))) {
            context.threads.cleanUp(() -> Session.revoke(context.transport, unused, Clock.NEVER));
        }
    }

    private Json isOurs() {
        return Writes.createdAt(Arguments.utf8(key), createRevision);
    }
}
