package baton.spring;

import baton.Client;
import baton.Names;
import baton.RunningWork;
import java.time.Duration;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.integration.util.CheckedCallable;
import org.springframework.integration.util.CheckedRunnable;

/**
 * Spring Integration's {@link LockRegistry} on Baton's locks. The locks are reentrant and renewed automatically, and
 * behave as {@link baton.DistributedLock#asLock} describes. The registry caches nothing, so it needs no expiry.
 * A lock lasts as long as the client's session, so it is not one of Spring's {@code DistributedLock}s with a TTL each.
 *
 * <p>{@link Client#close} waits for the work of {@code executeLocked}.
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

    @Override
    public <T, E extends Throwable> T executeLocked(Object lockKey, CheckedCallable<T, E> callable)
            throws E, InterruptedException {
        try (LockedWork<T, E> work = new LockedWork<>(lockKey, callable)) {
            return LockRegistry.super.executeLocked(lockKey, work);
        }
    }

    @Override
    public <T, E extends Throwable> T executeLocked(Object lockKey, Duration timeout, CheckedCallable<T, E> callable)
            throws E, InterruptedException, TimeoutException {
        try (LockedWork<T, E> work = new LockedWork<>(lockKey, callable)) {
            return LockRegistry.super.executeLocked(lockKey, timeout, work);
        }
    }

    @Override
    public <E extends Throwable> void executeLocked(Object lockKey, CheckedRunnable<E> runnable)
            throws E, InterruptedException {
        executeLocked(lockKey, withoutResult(runnable));
    }

    @Override
    public <E extends Throwable> void executeLocked(Object lockKey, Duration timeout, CheckedRunnable<E> runnable)
            throws E, InterruptedException, TimeoutException {
        executeLocked(lockKey, timeout, withoutResult(runnable));
    }

    private static <E extends Throwable> CheckedCallable<Void, E> withoutResult(CheckedRunnable<E> runnable) {
        return () -> {
            runnable.run();
            return null;
        };
    }

    /** Counts as running work from the grant, so that a shutdown fails its wait, until after the unlock. */
    private final class LockedWork<T, E extends Throwable> implements CheckedCallable<T, E>, AutoCloseable {
        private final Object lockKey;
        private final CheckedCallable<T, E> callable;
        private RunningWork running;

        LockedWork(Object lockKey, CheckedCallable<T, E> callable) {
            this.lockKey = lockKey;
            this.callable = callable;
        }

        @Override
        public T call() throws E {
            running = client.beginWork("executeLocked(\"" + lockKey + "\")");
            return callable.call();
        }

        @Override
        public void close() {
            if (running != null) {
                running.close();
            }
        }
    }
}
