package baton.tests;

import static baton.tests.Support.LONG;
import static baton.tests.Support.inThread;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.ClosedException;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class ShutdownTest {
    @Test
    void closeWaitsForTheLockOfAnotherThread(Client client, Client other) throws Exception {
        Lock lock = client.lock("owned").asLock();
        lock.lock();
        FutureTask<?> waiter = inThread(client.lock("owned")::acquire);
        FutureTask<?> closing = inThread(() -> {
            client.close();
            return null;
        });
        assertTrue(assertThrows(ExecutionException.class, waiter::get).getCause() instanceof ClosedException);
        assertFalse(other.lock("owned").tryAcquire().isPresent());
        lock.unlock();
        closing.get();
    }

    @Test
    void closeReleasesTheHoldOfAThreadThatHasEnded(BatonServer server, Client other) throws Exception {
        try (Client client =
                server.clientBuilder().closeTimeout(LONG.multipliedBy(10)).build()) {
            inThread(client.lock("orphan")::acquire).get();
        }
        assertTrue(other.lock("orphan").tryAcquire().isPresent());
    }

    @Test
    void aTimeoutKeepsTheCallersHoldThatEnclosesAHungLeader(BatonServer server, Client other) throws Exception {
        CountDownLatch leading = new CountDownLatch(1);
        CompletableFuture<Void> finish = new CompletableFuture<>();
        try (Client client =
                server.clientBuilder().ttl(LONG).closeTimeout(Duration.ZERO).build()) {
            client.lock("enclosing").acquire();
            client.election("hung").run("a", term -> {
                leading.countDown();
                finish.join();
            });
            leading.await();
        }
        assertFalse(other.lock("enclosing").tryAcquire().isPresent());
        finish.complete(null);
    }
}
