package baton.shedlock;

import baton.BatonException;
import baton.Client;
import baton.ExpiringKey;
import baton.Names;
import baton.RunningWork;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/**
 * ShedLock's lock provider on Baton.
 *
 * <p>Each lock is a key with a lease of {@code lockAtMostFor} that nothing renews. An early unlock shortens the lease
 * to the rest of {@code lockAtLeastFor}. The cluster measures both, so they hold even if the process exits, and the
 * clients' clocks need not agree. ShedLock cannot tell a running task that its lock has expired.
 *
 * <p>{@link Client#close} waits for the tasks that hold a lock, so that they can unlock it.
 */
public final class BatonLockProvider implements ExtensibleLockProvider {
    private static final System.Logger LOG = System.getLogger("baton.shedlock");

    private final Client client;
    private final String prefix;
    private volatile Duration minLease;

    /** Creates a provider whose keys are {@code shedlock/NAME}. */
    public BatonLockProvider(Client client) {
        this(client, "shedlock/");
    }

    /** Creates a provider whose keys are {@code prefix} and the escaped name of the lock. */
    public BatonLockProvider(Client client, String prefix) {
        this.client = Objects.requireNonNull(client, "client");
        this.prefix = Objects.requireNonNull(prefix, "prefix");
    }

    @Override
    public Optional<SimpleLock> lock(LockConfiguration configuration) {
        String name = prefix + Names.escape(configuration.getName());
        long start = System.nanoTime();
        RunningWork work = translate(() -> client.beginWork("ShedLock task \"" + configuration.getName() + "\""));
        Optional<SimpleLock> lock = Optional.empty();
        try {
            lock = translate(() ->
                            client.kv().putIfAbsent(name, client.label(), lease(configuration.getLockAtMostFor())))
                    .map(key -> new BatonLock(key, work, configuration, start));
            return lock;
        } finally {
            if (lock.isEmpty()) {
                work.close();
            }
        }
    }

    /** Raises a duration to the cluster's shortest lease. */
    private Duration lease(Duration wanted) {
        if (minLease == null) {
            minLease = client.capabilities().minTtl();
        }
        return wanted.compareTo(minLease) < 0 ? minLease : wanted;
    }

    private static <T> T translate(Supplier<T> call) {
        try {
            return call.get();
        } catch (BatonException e) {
            throw new LockException(e.getMessage(), e);
        }
    }

    private final class BatonLock extends AbstractSimpleLock {
        private final ExpiringKey key;
        private final RunningWork work;
        private final long start;

        BatonLock(ExpiringKey key, RunningWork work, LockConfiguration configuration, long start) {
            super(configuration);
            this.key = key;
            this.work = work;
            this.start = start;
        }

        @Override
        protected void doUnlock() {
            try (work) {
                release();
            }
        }

        private void release() {
            Duration rest = restOf(lockConfiguration.getLockAtLeastFor());
            // A rest that is too short for a lease is waited out, so that the lock is not kept longer than asked.
            boolean waitedOut = rest.compareTo(minLease) < 0 && sleep(rest);
            if (!translate(() -> waitedOut ? key.delete() : key.expireIn(lease(rest)))) {
                LOG.log(Level.WARNING, "lock \"" + lockConfiguration.getName() + "\" was lost while its task ran");
            }
        }

        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration extended) {
            long now = System.nanoTime();
            if (restOf(lockConfiguration.getLockAtMostFor()).isNegative()) {
                // The lease can outlast lockAtMostFor, but ShedLock requires that an expired lock is not extended.
                try (work) {
                    translate(key::delete);
                }
                return Optional.empty();
            } else if (translate(() -> key.expireIn(lease(extended.getLockAtMostFor())))) {
                return Optional.of(new BatonLock(key, work, extended, now));
            }
            // ShedLock invalidates the lock after a refused extension, so no unlock follows.
            work.close();
            return Optional.empty();
        }

        private Duration restOf(Duration span) {
            return span.minusNanos(System.nanoTime() - start);
        }

        /** Returns false if the thread was interrupted before the time had passed. */
        private static boolean sleep(Duration time) {
            try {
                TimeUnit.NANOSECONDS.sleep(time.toNanos());
                return true;
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                return false;
            }
        }
    }
}
