package baton;

import static baton.MockCluster.HELD;
import static baton.MockServer.error;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Background work ends only when it is closed, and the health check reports its errors meanwhile. */
class BackgroundTest {
    private static final String DENIED = error("PERMISSION_DENIED");

    private MockCluster cluster;
    private Client client;

    @BeforeEach
    void start() throws IOException {
        cluster = new MockCluster(3_600_000);
        client = MockCluster.patient(
                MockServer.clientOf(cluster.server).closeTimeout(Duration.ZERO).build());
    }

    @AfterEach
    void stop() throws IOException {
        client.close();
        cluster.close();
    }

    private void awaitDenial() throws InterruptedException {
        while (!(client.health().error().orElse(null) instanceof DeniedException)) {
            Thread.sleep(10);
        }
    }

    private void awaitHealth() throws InterruptedException {
        while (!client.health().healthy()) {
            Thread.sleep(10);
        }
    }

    /** Responds to a poll as the server of an empty queue does. */
    private static String idle(MockServer.Request request) {
        boolean waits = request.body().number("wait_ms") > 0 && !request.body().flag("abandon");
        return waits ? MockCluster.SILENCE : MockCluster.OK;
    }

    @Test
    void aRefusedCandidateIsHealthyAgainOnceItIsQueued() throws Exception {
        cluster.respond("session/acquire", DENIED);
        client.election("e").candidate("");
        awaitDenial();
        cluster.respond("session/acquire", MockCluster.WAITING);
        awaitHealth();
    }

    @Test
    void aWaitForLeadershipReportsTheRefusalAndEndsNothing() throws Exception {
        cluster.respond("session/acquire", DENIED);
        CompletableFuture<Boolean> elected = new CompletableFuture<>();
        Candidate candidate = client.election("e").candidate("", leads -> elected.complete(leads));
        assertInstanceOf(
                DeniedException.class,
                assertThrows(ExecutionException.class, candidate::awaitLeadership)
                        .getCause());
        cluster.respond("session/acquire", HELD);
        assertTrue(elected.get());
    }

    @Test
    void aRefusalEndsAnAwaitedCandidate() {
        cluster.respond("session/acquire", DENIED);
        Candidate candidate = client.election("e").candidate("");
        assertInstanceOf(
                DeniedException.class,
                assertThrows(ExecutionException.class, candidate::await).getCause());
    }

    @Test
    void aClosedCandidateNoLongerFailsTheHealthCheck() throws Exception {
        cluster.respond("session/acquire", DENIED);
        Candidate candidate = client.election("e").candidate("");
        awaitDenial();
        candidate.close();
        awaitHealth();
    }

    @Test
    void aListenerThatFailsAtTheStartEndsItsTerm() throws Exception {
        BlockingQueue<String> calls = new LinkedBlockingQueue<>();
        client.election("e").candidate("", (leads, term) -> {
            calls.add(leads + " " + term.state.id() + " " + term.isHeld());
            if (term.state.id() == 1) {
                throw new AssertionError();
            }
        });
        assertEquals(
                List.of("true 1 true", "false 1 false", "true 2 true"),
                List.of(calls.take(), calls.take(), calls.take()));
    }

    @Test
    void closingACandidateGivesUpOnHungWorkAndKeepsItsTerm() throws Exception {
        CompletableFuture<Void> leading = new CompletableFuture<>();
        CompletableFuture<Void> finish = new CompletableFuture<>();
        Candidate candidate = client.election("e").run("", _ -> {
            leading.complete(null);
            finish.join();
        });
        leading.get();
        candidate.close();
        assertEquals(List.of(), cluster.ids("release"));
        finish.complete(null);
        cluster.awaitRequests("session/release", 1);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aRefusedWorkerRetries(boolean hasSeveralQueues) throws Exception {
        String rpc = hasSeveralQueues ? "queue/select" : "queue/next";
        cluster.respond(rpc, DENIED);
        Worker.Builder worker = client.worker().queue("a", 1);
        (hasSeveralQueues ? worker.queue("b", 1) : worker).start(_ -> {});
        awaitDenial();
        cluster.respond(rpc, BackgroundTest::idle);
        awaitHealth();
    }

    @ParameterizedTest
    @ValueSource(strings = {"session/acquire", "shards/sync"})
    void aRefusedShardWorkerJoinsAgain(String rpc) throws Exception {
        cluster.respond(rpc, DENIED);
        client.shards("g").work(_ -> {});
        awaitDenial();
        cluster.awaitRequests("session/acquire", 2);
    }

    @Test
    void aRefusedRegistrationIsRestored() throws Exception {
        Membership membership = client.group("g").join("a", "");
        cluster.respond("session/acquire", DENIED);
        membership.hold().merge(Json.of("state", "LOST"));
        awaitDenial();
        cluster.respond("session/acquire", HELD);
        awaitHealth();
        assertFalse(membership.whenLost().isDone());
    }

    @Test
    void theRetryDelayDoublesUpToFiveSeconds() {
        Retries retries = new Retries(client.lock("a").context, "the test");
        for (long most : List.of(400, 800, 1600, 3200, 5000, 5000)) {
            retries.fail(new IOException());
            long delay = retries.delay();
            assertTrue(delay >= Clock.millis(most / 2) && delay <= Clock.millis(most), delay + " ns");
        }
    }
}
