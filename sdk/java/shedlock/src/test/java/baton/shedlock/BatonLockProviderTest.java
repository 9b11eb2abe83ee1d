package baton.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.junit.BatonCluster;
import baton.junit.BatonExtension;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

@ExtendWith(BatonExtension.class)
class BatonLockProviderTest {
    private static final Duration HOUR = Duration.ofHours(1);
    private static final Duration SECOND = Duration.ofSeconds(1);

    private static LockConfiguration config(String name, Duration atMost, Duration atLeast) {
        return new LockConfiguration(Instant.now(), name, atMost, atLeast);
    }

    private static boolean execute(Client client, LockConfiguration config, Runnable task) {
        AtomicBoolean ran = new AtomicBoolean();
        Runnable recorded = () -> {
            task.run();
            ran.set(true);
        };
        // ShedLock treats a nested execution in one thread as reentrant.
        CompletableFuture.runAsync(
                        () -> new DefaultLockingTaskExecutor(new BatonLockProvider(client))
                                .executeWithLock(recorded, config),
                        work -> new Thread(work).start())
                .join();
        return ran.get();
    }

    private static boolean isFree(Client client, String name) {
        return execute(client, config(name, HOUR, Duration.ZERO), () -> {});
    }

    private static void awaitFree(Client client, String name) throws InterruptedException {
        while (!isFree(client, name)) {
            Thread.sleep(20);
        }
    }

    private static boolean refusesNewWork(Client client) {
        return CompletableFuture.runAsync(() -> client.beginWork("probe").close())
                .handle((none, refusal) -> refusal != null)
                .join();
    }

    @Test
    void aRunningTaskBlocksOnlyItsOwnName(Client client, Client other) {
        assertTrue(execute(client, config("orders/42", HOUR, Duration.ZERO), () -> {
            assertFalse(isFree(other, "orders/42"));
            assertTrue(isFree(other, "orders"));
        }));
        assertTrue(isFree(other, "orders/42"));
    }

    @Test
    void lockAtLeastForOutlivesTheClient(Client client, Client other) {
        assertTrue(execute(client, config("outlives", HOUR, HOUR), () -> {}));
        client.close();
        assertFalse(isFree(other, "outlives"));
    }

    @Test
    void closingTheClientWaitsForATaskToUnlock(Client client, Client other) throws Exception {
        Thread closing = new Thread(client::close);
        SimpleLock lock = new BatonLockProvider(client)
                .lock(config("closing", HOUR, Duration.ZERO))
                .orElseThrow();
        closing.start();
        while (!refusesNewWork(client)) {
            Thread.sleep(10);
        }
        lock.unlock();
        closing.join();
        assertTrue(isFree(other, "closing"));
    }

    @ParameterizedTest
    @ValueSource(ints = {100, 1000})
    void anUnlockFreesTheLockOnceLockAtLeastForHasPassed(int millis, Client client) throws Exception {
        long start = System.nanoTime();
        assertTrue(execute(client, config("least", HOUR, Duration.ofMillis(millis)), () -> {}));
        awaitFree(client, "least");
        assertTrue(System.nanoTime() - start >= TimeUnit.MILLISECONDS.toNanos(millis));
    }

    @Test
    void lockAtMostForFreesTheLockAndALateUnlockHarmsNoSuccessor(Client client) throws Exception {
        BatonLockProvider provider = new BatonLockProvider(client);
        SimpleLock stuck = provider.lock(config("most", SECOND, Duration.ZERO)).orElseThrow();
        awaitFree(client, "most");
        provider.lock(config("most", HOUR, Duration.ZERO)).orElseThrow();
        stuck.unlock();
        assertFalse(isFree(client, "most"));
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 8})
    void anUnlockDuringAnOutageIsRetried(int atLeastSeconds) throws Exception {
        try (BatonCluster cluster = BatonCluster.start(1);
                Client client = cluster.clientBuilder().build();
                Client impatient =
                        cluster.clientBuilder().timeout(Duration.ofSeconds(3)).build()) {
            SimpleLock lock = new BatonLockProvider(impatient)
                    .lock(config("outage", HOUR, Duration.ofSeconds(atLeastSeconds)))
                    .orElseThrow();
            String member = cluster.leader();
            cluster.kill(member);
            lock.unlock();
            cluster.restart(member);
            awaitFree(client, "outage");
        }
    }

    @Test
    void aTaskExtendsItsLock(Client client) {
        assertTrue(execute(
                client, config("extended", HOUR, Duration.ZERO), () -> LockExtender.extendActiveLock(HOUR, HOUR)));
        assertFalse(isFree(client, "extended"));
    }

    @Test
    void anExpiredLockCannotBeExtended(Client client) throws Exception {
        SimpleLock lock = new BatonLockProvider(client)
                .lock(config("expired", Duration.ofMillis(1), Duration.ZERO))
                .orElseThrow();
        awaitFree(client, "expired");
        assertEquals(Optional.empty(), lock.extend(HOUR, Duration.ZERO));
    }
}
