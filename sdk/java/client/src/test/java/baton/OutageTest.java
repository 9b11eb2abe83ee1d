package baton;

import static baton.MockCluster.REFUSAL;
import static baton.MockCluster.SILENCE;
import static baton.MockCluster.WAITING;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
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
        client = MockCluster.patient(
                MockServer.clientOf(cluster.server).timeout(Duration.ofHours(1)).build());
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
        respondToTheWithdrawal(request -> SILENCE);
        assertThrows(UnavailableException.class, () -> client.lock("a").acquire(Duration.ofSeconds(2)));
        cluster.awaitRequests("session/release", 1);
    }

    private void respondToTheWithdrawal(Function<MockServer.Request, String> script) {
        cluster.respond("session/acquire", request -> request.body().flag("no_wait") ? script.apply(request) : WAITING);
    }

    /** Repeats a timed acquisition whose allowance a stall of the test has used up. */
    private Hold acquireBriefly() throws InterruptedException {
        while (true) {
            try {
                return client.lock("a").acquire(Duration.ofMillis(200));
            } catch (UnavailableException e) {
                cluster.server.requests.clear();
            }
        }
    }

    @Test
    void aWaiterKeepsAGrantThatOnlyItsWithdrawalReports() throws Exception {
        respondToTheWithdrawal(request -> MockCluster.HELD);
        acquireBriefly().check();
    }

    @Test
    void aWaiterThatTheServerWithdrawsIsBusyAndSendsNoRelease() throws Exception {
        respondToTheWithdrawal(request -> MockServer.error("BUSY"));
        assertThrows(BusyException.class, this::acquireBriefly);
        long withdrawn = cluster.ids("acquire").getLast();
        cluster.respond("session/acquire", MockCluster.HELD);
        client.lock("b").acquire().close();
        assertFalse(cluster.ids("release").contains(withdrawn));
    }

    @Test
    void aReportedGrantDoesNotCountDuringTheWithdrawal() throws Exception {
        Session session = client.lock("a").context.session(Clock.NEVER);
        respondToTheWithdrawal(request -> {
            session.apply(Json.of(
                    "holds", List.of(Json.of("id", request.body().number("id")).with("state", "HELD"))));
            return MockServer.error("BUSY");
        });
        assertThrows(BusyException.class, this::acquireBriefly);
    }

    @Test
    void aStaleWithdrawalIsRepeatedWithANewId() {
        respondToTheWithdrawal(
                request -> MockServer.error(request.body().number("id") % 2 == 1 ? "STALE_HOLD_ID" : "BUSY"));
        assertThrows(BusyException.class, this::acquireBriefly);
    }

    @Test
    void aTryThatTheServerQueuesIsReleasedAndNotBusy() throws Exception {
        cluster.respond("session/acquire", WAITING);
        assertThrows(UnavailableException.class, client.lock("a")::tryAcquire);
        cluster.awaitRequests("session/release", 1);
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
        stopped.state.session.end(LOSS);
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
        new Shard(first.state.context, first.state.session, "g", Json.of("shard", "0"), Clock.NEVER);
        client.lock("b").acquire();
        assertEquals(List.of(1L, 2L), cluster.ids("acquire"));
    }
}
