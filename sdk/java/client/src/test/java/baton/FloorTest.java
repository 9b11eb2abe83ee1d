package baton;

import static baton.MockCluster.SILENCE;
import static baton.MockCluster.inThread;
import static baton.MockServer.CAPABILITIES;
import static baton.MockServer.clientOf;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class FloorTest {
    private static final String OLD_MEMBER = response(200, "{'version':'0.1.5'}");
    private static final String BAD_GATEWAY = response(502, "<html>");
    private static final String MESSAGE =
            "this client needs Baton 0.2.0 or later, but the cluster runs 0.1.5: upgrade all members first";
    private static final Duration LONG = Duration.ofHours(1);

    private MockCluster cluster;
    private MockServer server;
    private Client client;

    @BeforeEach
    void start() throws IOException {
        cluster = new MockCluster(600_000);
        server = cluster.server;
        client = MockCluster.patient(clientOf(server).timeout(LONG).build());
    }

    @AfterEach
    void stop() throws IOException {
        client.close();
        cluster.close();
    }

    private static Throwable errorOf(Executable wait) {
        return assertThrows(ExecutionException.class, wait).getCause();
    }

    /** Returns a call that never waits for a slot, and whose attempts outlast the test. */
    private static Call patientCall() {
        Call call = new Call("/v1/counter", new Json(), Clock.NEVER);
        call.lane = Call.Lane.URGENT;
        call.hedging = new Call.Hedging(Clock.nanos(LONG), Clock.NEVER);
        return call;
    }

    /** Runs a call, and returns once the server has its check. */
    private Future<Json> startChecking(Client caller, Call call) throws InterruptedException {
        Future<Json> result = inThread(() -> caller.lock("a").context.transport.run(call));
        while (server.checks.isEmpty()) {
            Thread.sleep(1);
        }
        return result;
    }

    /** Runs a call, and returns once it waits for the check of another. */
    private Future<Json> startWaiting(Call call) throws InterruptedException {
        FutureTask<Json> result =
                new FutureTask<>(() -> client.lock("a").context.transport.run(call));
        Thread thread = Thread.ofPlatform().start(result);
        while (!(LockSupport.getBlocker(thread) instanceof Waiters)) {
            Thread.sleep(1);
        }
        return result;
    }

    static Stream<String> oldClusters() {
        return Stream.of(OLD_MEMBER, response(200, "{'version':'0.2.0','feature_level':21,'cluster_version':'0.1.5'}"));
    }

    @ParameterizedTest
    @MethodSource("oldClusters")
    void theErrorNamesBothReleases(String capabilities) {
        server.capabilities = () -> capabilities;
        assertEquals(
                MESSAGE,
                assertThrows(UnsupportedException.class, client.lock("a")::acquire)
                        .getMessage());
    }

    @Test
    void anOldClusterEndsACallWithoutAFailover() throws Exception {
        server.capabilities = () -> OLD_MEMBER;
        try (MockServer next = new MockServer(request -> MockCluster.OK);
                Client other = clientOf(server, next).build()) {
            assertThrows(UnsupportedException.class, other.counter("c")::get);
        }
    }

    @Test
    void noCallReachesAnOldCluster() {
        server.capabilities = () -> OLD_MEMBER;
        JobQueue queue = client.queue("q");
        for (Future<?> push : Stream.generate(() -> inThread(() -> queue.push("batched")))
                .limit(20)
                .toList()) {
            assertInstanceOf(UnsupportedException.class, errorOf(push::get));
        }
        for (Executable call : List.<Executable>of(
                () -> queue.purge(JobFilter.ofTenant("t")),
                () -> queue.await("id", LONG),
                () -> client.lock("a").acquire(),
                () -> client.config("app/", values -> {}))) {
            assertEquals(MESSAGE, assertThrows(UnsupportedException.class, call).getMessage());
        }
        for (Executable task : List.<Executable>of(
                client.election("e").candidate("me")::awaitLeadership,
                queue.work(1, job -> {})::await,
                client.shards("g").work(shard -> {})::await)) {
            assertEquals(
                    MESSAGE,
                    assertInstanceOf(UnsupportedException.class, errorOf(task)).getMessage());
        }
        assertEquals(List.of(), server.requests);
    }

    @Test
    void keysAndCapabilitiesWorkOnAnOldCluster() {
        server.capabilities = () -> OLD_MEMBER;
        client.kv().put("k", "v");
        assertEquals("0.1.5", client.capabilities().version());
    }

    @Test
    void theSameClientWorksAfterTheUpgrade() throws Exception {
        server.capabilities = () -> OLD_MEMBER;
        assertThrows(UnsupportedException.class, client.lock("a")::acquire);
        server.capabilities = () -> CAPABILITIES;
        client.lock("a").acquire().close();
    }

    @Test
    void concurrentAndLaterCallsShareOneCheck() throws Exception {
        CompletableFuture<String> capabilities = new CompletableFuture<>();
        server.capabilities = capabilities::join;
        List<Future<Json>> calls =
                List.of(startChecking(client, patientCall()), startWaiting(patientCall()), startWaiting(patientCall()));
        capabilities.complete(CAPABILITIES);
        for (Future<Json> call : calls) {
            call.get();
        }
        client.lock("a").acquire().close();
        assertEquals(1, server.checks.size());
    }

    @Test
    void theCheckSendsNoToken() {
        try (Client other = clientOf(server).token("secret").build()) {
            other.counter("c").get();
            assertFalse(server.checks.getFirst().headers().containsKey("authorization"));
        }
    }

    @Test
    void aFailoverDoesNotRepeatTheCheck() throws Exception {
        cluster.respond("counter", BAD_GATEWAY);
        try (MockServer next = new MockServer(request -> MockCluster.OK);
                Client other = clientOf(server, next).timeout(LONG).build()) {
            other.counter("c").get();
            assertEquals(List.of(), next.checks);
        }
    }

    @Test
    void aHungCheckDoesNotDelayAHedge() throws Exception {
        server.capabilities = () -> SILENCE;
        try (MockServer next = new MockServer(request -> response(200, "{'value':'7'}"));
                Client other = clientOf(server, next).timeout(LONG).build()) {
            startChecking(other, patientCall());
            assertEquals(7, other.counter("c").get());
        }
    }

    @Test
    void aCallRetriesAFailedCheck() {
        server.capabilities = () -> server.checks.size() == 1 ? BAD_GATEWAY : CAPABILITIES;
        client.counter("c").get();
    }

    @Test
    void aCancelledCheckEndsOnlyItsOwnCall() throws Exception {
        server.capabilities = () -> server.checks.size() == 1 ? SILENCE : CAPABILITIES;
        Call doomed = patientCall();
        Future<Json> first = startChecking(client, doomed);
        Future<Json> second = startWaiting(patientCall());
        doomed.cancel();
        assertInstanceOf(UnavailableException.class, errorOf(first::get));
        second.get();
    }

    @Test
    void aCancelledCallDoesNotWaitForTheCheckOfAnother() throws Exception {
        server.capabilities = () -> SILENCE;
        startChecking(client, patientCall());
        Call doomed = patientCall();
        Future<Json> result = startWaiting(doomed);
        doomed.cancel();
        assertInstanceOf(UnavailableException.class, errorOf(result::get));
    }

    /** A check that hangs, loses its response, or is not served by Baton. */
    static Stream<String> failedChecks() {
        return Stream.of(SILENCE, null, MockCluster.OK);
    }

    @ParameterizedTest
    @MethodSource("failedChecks")
    void aFailedCheckPutsNoWriteInDoubt(String failure) {
        server.capabilities = () -> failure;
        try (Client hasty = clientOf(server).timeout(Duration.ofMillis(300)).build()) {
            assertThrows(UnavailableException.class, () -> hasty.counter("c").add(1));
        }
    }
}
