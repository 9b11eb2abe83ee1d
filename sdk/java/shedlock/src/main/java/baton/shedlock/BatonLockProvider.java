package baton.shedlock;

import baton.BatonException;
import baton.Client;
import baton.ExpiringKey;
import baton.Names;
import baton.OutcomeUnknownException;
import baton.RunningWork;
import baton.UnavailableException;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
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
 * <p>{@code lockAtMostFor} is rounded up to the server's minimum TTL (300 ms by default), must not exceed 49 days, and
 * can be extended by a leader failover.
 *
 * <p>{@link Client#close} waits for the tasks that hold a lock, so that they can unlock it.
 *
 * <p>An unlock that meets an outage is retried in the background, until the cluster responds or the
 * client is closed.
 */
public final class BatonLockProvider implements ExtensibleLockProvider {
    private static final System.Logger LOG = System.getLogger("baton.shedlock");
    private static final Duration RETRY_PAUSE = Duration.ofMillis(200);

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
            unlockWith(this::release);
        }

        /** Leaves the retries in an outage to a thread that does not delay a shutdown. */
        private void unlockWith(BooleanSupplier unlock) {
            try (work) {
                if (!unlock.getAsBoolean()) {
                    LOG.log(Level.WARNING, this + " was lost while its task ran");
                }
            } catch (UnavailableException | OutcomeUnknownException e) {
                LOG.log(Level.WARNING, "cannot release " + this + ", retrying: " + e.getMessage());
                Thread cleanup = new Thread(() -> retry(unlock), "baton-shedlock-cleanup");
                cleanup.setDaemon(true);
                cleanup.start();
            } catch (BatonException e) {
                throw new LockException(e.getMessage(), e);
            }
        }

        /** A late retry is safe: an {@link ExpiringKey} never affects a later holder's key. */
        private void retry(BooleanSupplier unlock) {
            while (sleep(RETRY_PAUSE)) {
                try {
                    unlock.getAsBoolean();
                    return;
                } catch (UnavailableException | OutcomeUnknownException e) {
                    continue;
                } catch (BatonException e) {
                    LOG.log(Level.WARNING, "cannot release " + this + ", so it will expire: " + e.getMessage());
                    return;
                }
            }
        }

        /** Returns false if the key was gone. */
        private boolean release() {
            Duration rest = restOf(lockConfiguration.getLockAtLeastFor());
            // A rest that is too short for a lease is waited out, so that the lock is not kept longer than asked.
            boolean waitedOut = rest.compareTo(minLease) < 0 && sleep(rest);
            return waitedOut ? key.delete() : key.expireIn(lease(rest));
        }

        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration extended) {
            long now = System.nanoTime();
            if (restOf(lockConfiguration.getLockAtMostFor()).isNegative()) {
                // The lease can outlast lockAtMostFor, but ShedLock requires that an expired lock is not extended.
                unlockWith(key::delete);
                return Optional.empty();
            } else if (translate(() -> key.expireIn(lease(extended.getLockAtMostFor())))) {
                return Optional.of(new BatonLock(key, work, extended, now));
            }
            // ShedLock invalidates the lock after a refused extension, so no unlock follows.
            work.close();
            return Optional.empty();
        }

        @Override
        public String toString() {
            return "lock \"" + lockConfiguration.getName() + "\"";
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
