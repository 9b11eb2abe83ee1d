package baton.tests;

import static baton.tests.Support.LONG;
import static baton.tests.Support.inThread;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.ClosedException;
import baton.Hold;
import baton.LostException;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class ShutdownTest {
    /** Returns a client whose stop margin outlasts any stall of a test. */
    private static Client patient(BatonServer server) {
        return server.clientBuilder()
                .ttl(LONG.multipliedBy(10))
                .closeTimeout(LONG)
                .build();
    }

    private static FutureTask<?> startClosing(Client client) {
        return inThread(Executors.callable(client::close));
    }

    @Test
    void closeSignalsABareHoldAndWaitsForItsRelease(BatonServer server, Client other) throws Exception {
        Client client = patient(server);
        Hold hold = client.lock("bare").acquire();
        FutureTask<?> closing = startClosing(client);
        hold.whenLost().get();
        assertFalse(other.lock("bare").tryAcquire().isPresent());
        assertThrows(LostException.class, hold::close);
        closing.get();
        other.lock("bare").run(LONG, _ -> {});
    }

    @Test
    void closeLeavesAnUnreleasedHoldToExpire(BatonServer server, Client other) throws Exception {
        Hold hold;
        try (Client client =
                server.clientBuilder().ttl(LONG).closeTimeout(Support.BRIEF).build()) {
            hold = inThread(client.lock("orphan").detached()::acquire).get();
        }
        assertTrue(hold.whenLost().isDone());
        assertFalse(other.lock("orphan").tryAcquire().isPresent());
    }

    @Test
    void closeFailsWaitersAndKeepsBareHoldsValidWhileACallbackRuns(BatonServer server) throws Exception {
        Client client = patient(server);
        Hold bare = client.lock("relied-on").detached().acquire();
        FutureTask<?> closing = client.lock("running").call(_ -> {
            FutureTask<?> waiter = inThread(client.lock("running")::acquire);
            FutureTask<?> started = startClosing(client);
            assertTrue(assertThrows(ExecutionException.class, waiter::get).getCause() instanceof ClosedException);
            bare.put("written", "during the shutdown");
            bare.close();
            return started;
        });
        closing.get();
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
