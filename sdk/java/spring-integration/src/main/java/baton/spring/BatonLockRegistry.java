package baton.spring;

import baton.Client;
import baton.Names;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.support.locks.LockRegistry;

/**
 * Spring Integration's {@link LockRegistry} on Baton's locks. The locks are reentrant and renewed automatically, and
 * behave as {@link baton.DistributedLock#asLock} describes. The registry caches nothing, so it needs no expiry.
 * A lock lasts as long as the client's session, so it is not one of Spring's {@code DistributedLock}s with a TTL each.
 */
public final class BatonLockRegistry implements LockRegistry<Lock> {
    private final Client client;
    private final String prefix;

    /** Creates a registry whose locks are named {@code spring/KEY}. */
    public BatonLockRegistry(Client client) {
        this(client, "spring/");
    }

    /** Creates a registry whose locks are named by {@code prefix} and the escaped key. */
    public BatonLockRegistry(Client client, String prefix) {
        this.client = Objects.requireNonNull(client, "client");
        this.prefix = Objects.requireNonNull(prefix, "prefix");
    }

    /** Returns the lock for a key, which must be a String or a UUID so that it is the same in every process. */
    @Override
    public Lock obtain(Object lockKey) {
        if (!(lockKey instanceof String || lockKey instanceof UUID)) {
            throw new IllegalArgumentException("invalid lock key " + lockKey + ": must be a String or a UUID");
        }
        return client.lock(prefix + Names.escape(lockKey.toString())).asLock();
    }
}
