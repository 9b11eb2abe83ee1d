package baton;

import static baton.MockCluster.OK;
import static baton.MockCluster.SILENCE;
import static baton.MockCluster.hedgeAfter;
import static baton.MockCluster.inThread;
import static baton.MockCluster.late;
import static baton.MockCluster.transportOf;
import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class HedgeTest {
    private static final int HOUR_MILLIS = 3_600_000;
    private static final String SEVEN = response(200, "{'value':'7'}");

    private MockCluster first;
    private MockCluster second;
    private Client client;
    private Route initial;

    @BeforeEach
    void start() throws IOException {
        first = new MockCluster(HOUR_MILLIS);
        second = new MockCluster(HOUR_MILLIS);
        client = MockCluster.patient(builder().build());
        client.counter("c").get();
        first.server.requests.clear();
        initial = route();
    }

    @AfterEach
    void stop() throws IOException {
        client.close();
        first.close();
        second.close();
    }

    private Client.Builder builder() {
        return clientOf(first.server, second.server)
                .timeout(Duration.ofHours(1))
                .sessionGrace(Duration.ofHours(1));
    }

    private static Client eager(Client client) {
        return hedgeAfter(Duration.ofMillis(50), client);
    }

    private Route route() {
        return transportOf(client).routes.current();
    }

    private boolean hasMoved() {
        return route() != initial;
    }

    private boolean isInitial(MockServer.Request request) {
        return request.connection() == first.server.checks.getFirst().connection();
    }

    @Test
    void aSlowMemberKeepsItsClientAndItsConnection() throws Exception {
        CompletableFuture<String> response = new CompletableFuture<>();
        first.respond("counter", request -> isInitial(request) ? response.join() : SILENCE);
        second.respond("counter", SILENCE);
        FutureTask<Long> read = inThread(eager(client).counter("c")::get);
        second.awaitRequests("counter", 1);
        response.complete(SEVEN);
        read.get();
        first.respond("counter", request -> isInitial(request) ? SEVEN : OK);
        assertEquals(7, MockCluster.patient(client).counter("c").get());
    }

    @Test
    void aLateResponseCountsFromWhenItsOwnAttemptWasSent() throws Exception {
        CompletableFuture<Long> arrived = new CompletableFuture<>();
        first.respond("counter", request -> {
            if (!isInitial(request)) {
                return SILENCE;
            }
            arrived.complete(Clock.now());
            int hedges = second.server.requests.size();
            return Threads.uninterruptibly(() -> {
                second.awaitRequests("counter", hedges + 1);
                return SEVEN;
            });
        });
        second.respond("counter", SILENCE);
        Call call = new Call("/v1/counter", new Json(), Clock.NEVER);
        transportOf(eager(client)).run(call);
        assertTrue(call.sentAt <= arrived.get());
    }

    @Test
    void unansweredHedgesAreDroppedButNotTheFirstAttempt() throws Exception {
        first.respond("counter", SILENCE);
        second.respond("counter", SILENCE);
        inThread(eager(client).counter("c")::get);
        second.awaitRequests("counter", 1);
        while (!second.server.requests.getFirst().connection().isClosed()) {
            Thread.sleep(10);
        }
        assertFalse(first.server.checks.getFirst().connection().isClosed());
    }

    @Test
    void aHedgeThatWinsMovesTheClientFromAHungMember() {
        first.respond("counter", SILENCE);
        second.respond("counter", SEVEN);
        assertEquals(7, eager(client).counter("c").get());
        assertEquals(second.server.port(), route().addresses.endpoint.port());
    }

    @Test
    void aHedgePassesAFailedEndpoint() {
        first.respond("counter", request -> isInitial(request) ? SILENCE : SEVEN);
        second.respond("counter", error("UNAVAILABLE"));
        assertEquals(7, eager(client).counter("c").get());
    }

    @Test
    void aHedgeThatWinsDoesNotMoveTheClientFromAMemberThatResponds() throws Exception {
        first.respond("counter", SILENCE);
        second.respond("counter", SILENCE);
        FutureTask<Long> read = inThread(eager(client).counter("c")::get);
        second.awaitRequests("counter", 1);
        MockCluster.patient(client).kv().put("k", "v");
        second.respond("counter", SEVEN);
        assertEquals(7, read.get());
        assertFalse(hasMoved());
    }

    @Test
    void aWriteWhoseHedgeIsDeniedHasAnUnknownOutcome() throws Exception {
        first.respond("counter", SILENCE);
        second.respond("counter", SILENCE);
        FutureTask<Long> write = inThread(() -> eager(client).counter("c").add(1));
        first.awaitRequests("counter", 1);
        second.respond("counter", error("PERMISSION_DENIED"));
        assertInstanceOf(
                OutcomeUnknownException.class,
                assertThrows(ExecutionException.class, write::get).getCause());
    }

    @Test
    void aHedgeNeedsNoSlot() throws Exception {
        first.respond("line", SILENCE);
        second.respond("line", SILENCE);
        List<FutureTask<LockStatus>> reads = Stream.generate(
                        () -> inThread(eager(client).lock("a")::status))
                .limit(8)
                .toList();
        first.awaitRequests("line", 8);
        second.respond("line", OK);
        for (FutureTask<LockStatus> read : reads) {
            read.get();
        }
    }

    @Test
    void aHedgeDoesNotWaitForAHungLogin() throws Exception {
        try (MockServer hung = new MockServer(request -> SILENCE);
                Client other = eager(clientOf(hung, second.server)
                        .user("u", "p")
                        .timeout(Duration.ofHours(1))
                        .build())) {
            other.counter("c").get();
        }
    }

    @Test
    void aLateRejectionOfTheTokenLeadsToALogin() throws Exception {
        Function<MockServer.Request, String> rejection = late(error("UNAUTHENTICATED"));
        AtomicInteger logins = new AtomicInteger();
        try (MockServer server = new MockServer(request -> {
                    if (request.path().endsWith("authenticate")) {
                        return response(200, "{'token':'t" + logins.incrementAndGet() + "'}");
                    }
                    return "t1".equals(request.headers().get("authorization")) ? rejection.apply(request) : SEVEN;
                });
                Client other = eager(clientOf(server)
                        .user("u", "p")
                        .timeout(Duration.ofHours(1))
                        .build())) {
            assertEquals(7, other.counter("c").get());
        }
    }

    @Test
    void aStreamThatAHedgeOpensContinuesInTheCallersThread() {
        first.respond("barrier/wait", SILENCE);
        second.respond("barrier/wait", MockServer.stream("{}", "{'value':'7'}"));
        Thread caller = Thread.currentThread();
        Call call = new Call("/v1/barrier/wait", new Json(), Clock.NEVER).stream(Clock.NEVER, message -> {
            assertSame(caller, Thread.currentThread());
            return !message.has("value");
        });
        assertEquals(7, transportOf(eager(client)).run(call).number("value"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void anInterruptEndsAHedgedCall(boolean isVirtual) throws Exception {
        first.respond("counter", SILENCE);
        second.respond("counter", SILENCE);
        FutureTask<Json> read = new FutureTask<>(
                () -> transportOf(eager(client)).runInterruptibly(new Call("/v1/counter", new Json(), Clock.NEVER)));
        Thread thread = (isVirtual ? Thread.ofVirtual() : Thread.ofPlatform()).start(read);
        second.awaitRequests("counter", 1);
        thread.interrupt();
        assertInstanceOf(
                InterruptedException.class,
                assertThrows(ExecutionException.class, read::get).getCause());
        assertFalse(hasMoved());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void onlyAReleaseThatACallerWaitsForMovesTheClient(boolean waits) throws Exception {
        first.respond("session/release", error("UNAVAILABLE"));
        Hold hold = (waits ? client.lock("a") : client.lock("a").backgroundRelease()).acquire();
        hold.close();
        while (!hold.state.isReleased()) {
            Thread.sleep(10);
        }
        assertEquals(waits, hasMoved());
    }

    @Test
    void aProxyThatRefusesTheSessionsStreamDoesNotMoveTheClient() throws Exception {
        first.respond("session/watch", response(502, "<html>"));
        first.respond("session/acquire", MockCluster.WAITING);
        inThread(client.lock("a")::acquire);
        first.awaitRequests("session/watch", 2);
        assertFalse(hasMoved());
    }

    @Test
    void largeBodyLengthensTheHedgeDelay() {
        Call call = new Call("/v3/kv/put", new Json().with("value", "x".repeat(1 << 20)), Clock.NEVER);
        assertEquals(Clock.millis(16_050), transportOf(eager(client)).hedgeDelayOf(call));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void onlyASessionThatWaitsForNothingPostponesItsFirstHedge(boolean waits) throws Exception {
        Session session = client.lock("a").context.session(Clock.NEVER);
        if (waits) {
            session.watch.beginWait();
        }
        transportOf(eager(client)).run(session.renewalCall(Clock.NEVER));
        String announced = Stream.of(first, second)
                .flatMap(member -> member.server.requestsTo("/v1/session/renew").stream())
                .findFirst()
                .orElseThrow()
                .headers()
                .get("grpc-metadata-baton-attempt-timeout");
        long millis = Long.parseLong(announced.replace("m", ""));
        assertTrue(waits ? millis == 50 : millis > 0.8 * HOUR_MILLIS && millis <= 0.9 * HOUR_MILLIS, announced);
    }

    @ParameterizedTest
    @CsvSource({"60000, 40000, 31000, 34000", "10000, 6000, 4500, 5000", "3000, 1000, 0, 0"})
    void anIdleSessionHedgesJustBeforeItsDeadline(long ttl, long timeLeft, long least, long most) {
        long delay = Session.idleHedgeDelay(Clock.millis(timeLeft), Clock.millis(ttl));
        assertTrue(delay >= Clock.millis(least) && delay <= Clock.millis(most), delay + " ns");
    }
}
