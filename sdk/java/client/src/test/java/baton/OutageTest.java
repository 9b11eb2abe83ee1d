package baton;

import static baton.MockCluster.REFUSAL;
import static baton.MockCluster.SILENCE;
import static baton.MockCluster.WAITING;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The client's timeout outlasts a test, so that it cannot be what ends a call. */
class OutageTest {
    private static final Duration INSTANT = Duration.ofNanos(1);
    private static final LostException LOSS = new LostException(LostException.Code.RENEWAL_FAILED, "test");

    private MockCluster cluster;
    private Client client;

    @BeforeEach
    void start() throws IOException {
        cluster = new MockCluster(3_600_000);
        client =
                MockServer.clientOf(cluster.server).timeout(Duration.ofHours(1)).build();
    }

    @AfterEach
    void stop() throws IOException {
        client.close();
        cluster.close();
    }

    @Test
    void aTimeoutBoundsTheOpeningOfTheSession() {
        cluster.respond("session/open", SILENCE);
        assertThrows(UnavailableException.class, () -> client.lock("a").asLock().tryLock(1, TimeUnit.NANOSECONDS));
    }

    @Test
    void aTimeoutBoundsTheFirstReadOfATask() throws IOException {
        try (MockServer silent = new MockServer(request -> SILENCE);
                Client other =
                        MockServer.clientOf(silent).timeout(Duration.ofHours(1)).build()) {
            assertThrows(UnavailableException.class, () -> other.once("a").run(INSTANT, hold -> null));
        }
    }

    @Test
    void aWaiterWhoseWithdrawalIsUnansweredIsNotBusy() throws Exception {
        client.health(Duration.ofMinutes(1));
        cluster.respond("session/acquire", WAITING);
        cluster.respond("session/release", SILENCE);
        assertThrows(UnavailableException.class, () -> client.lock("a").acquire(Duration.ofSeconds(2)));
    }

    @Test
    void anInterruptedWaiterDoesNotWaitForItsRelease() throws Exception {
        cluster.respond("session/acquire", WAITING);
        cluster.respond("session/release", SILENCE);
        FutureTask<Hold> waiter = new FutureTask<>(client.lock("a")::acquire);
        Thread thread = new Thread(waiter);
        thread.start();
        cluster.awaitRequests("session/acquire", 1);
        thread.interrupt();
        assertInstanceOf(
                InterruptedException.class,
                assertThrows(ExecutionException.class, waiter::get).getCause());
        cluster.awaitRequests("session/release", 1);
    }

    @Test
    void aRetriedRequestDoesNotOvertakeTheReleaseOfItsFirstAttempt() throws Exception {
        cluster.respond("session/acquire", WAITING);
        cluster.respond("session/release", REFUSAL);
        cluster.respond("session/close", REFUSAL);
        Session session = client.lock("a").context.session(Clock.NEVER);
        FutureTask<Hold> waiter = MockCluster.inThread(() -> client.lock("a").acquire(Duration.ofMinutes(1)));
        cluster.awaitRequests("session/acquire", 1);
        session.end(LOSS);
        cluster.awaitRequests("session/release", 4);
        assertEquals(1, cluster.ids("acquire").size());
        cluster.respond("session/acquire", MockCluster.HELD);
        cluster.respond("session/release", MockCluster.OK);
        cluster.respond("session/close", MockCluster.OK);
        waiter.get().close();
    }

    @Test
    void interruptedWorkDoesNotWaitForTheClientsTimeout() {
        cluster.respond("session/release", SILENCE);
        assertThrows(
                InterruptedException.class,
                () -> client.lock("a").run(hold -> {
                    throw new InterruptedException();
                }));
    }

    @Test
    void aLostSessionReleasesEachHoldOnceItsWorkHasStopped() throws Exception {
        client.lock("running").detached().acquire();
        Hold stopped = client.lock("stopped").acquire();
        stopped.session.end(LOSS);
        assertThrows(LostException.class, stopped::close);
        cluster.awaitRequests("session/release", 1);
        assertEquals(List.of(2L), cluster.ids("release"));
        assertEquals(List.of(), cluster.ids("close"));
    }

    @Test
    void theCloseOfALostSessionIsRetriedUntilTheClusterResponds() throws Exception {
        cluster.respond("session/close", REFUSAL);
        client.lock("a").context.session(Clock.NEVER).end(LOSS);
        cluster.awaitRequests("session/close", 5);
        cluster.respond("session/close", MockCluster.OK);
    }

    @Test
    void aCandidatesTimedWaitIsNotBusyInAnOutage() {
        cluster.respond("session/acquire", WAITING);
        cluster.respond("line", SILENCE);
        Candidate candidate = client.election("e").candidate("");
        assertThrows(UnavailableException.class, () -> candidate.awaitLeadership(INSTANT));
    }

    @Test
    void aBarrierWhoseStreamHasGoneSilentDoesNotReportATimeout() throws Exception {
        cluster.respond("barrier/wait", MockServer.stream("{}"));
        FutureTask<Boolean> wait =
                MockCluster.inThread(() -> client.barrier("b").await(Duration.ofSeconds(2)));
        cluster.awaitRequests("barrier/wait", 1);
        cluster.respond("barrier/wait", SILENCE);
        assertInstanceOf(
                UnavailableException.class,
                assertThrows(ExecutionException.class, wait::get).getCause());
    }

    @Test
    void aShardTakesNoHoldId() throws Exception {
        Hold first = client.lock("a").acquire();
        new Shard(first.context, first.session, "g", Json.of("shard", "0"), Clock.NEVER);
        client.lock("b").acquire();
        assertEquals(List.of(1L, 2L), cluster.ids("acquire"));
    }
}
