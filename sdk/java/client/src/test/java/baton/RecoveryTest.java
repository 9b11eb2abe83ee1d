package baton;

import static baton.MockCluster.HELD;
import static baton.MockCluster.OK;
import static baton.MockCluster.REFUSAL;
import static baton.MockCluster.SILENCE;
import static baton.MockCluster.inThread;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.LostException.Code;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** How leaders, renewals and releases get through an outage and a slow recovery. */
class RecoveryTest {
    private static final int HOUR_MILLIS = 3_600_000;
    private static final String RENEWED = MockCluster.session(HOUR_MILLIS, "1");
    private static final Exception OUTAGE = new UnavailableException("down", "");

    private MockCluster cluster;
    private Client client;

    @BeforeEach
    void start() throws IOException {
        cluster = new MockCluster(HOUR_MILLIS);
        client = builder().build();
    }

    @AfterEach
    void stop() throws IOException {
        client.close();
        cluster.close();
    }

    private Client.Builder builder() {
        return MockServer.clientOf(cluster.server).sessionGrace(Duration.ofHours(1));
    }

    /** Makes the next session renew soon. */
    private void shortenTtl() {
        cluster.respond("session/open", MockCluster.session(3000, "1"));
    }

    private Hold suspendedHold() throws Exception {
        shortenTtl();
        cluster.respond("session/renew", REFUSAL);
        Hold hold = client.lock("a").acquire();
        MockCluster.passDeadline(client);
        return hold;
    }

    /** Holds back each response until the client has started another attempt. */
    private static Function<MockServer.Request, String> late(String response) {
        AtomicReference<CompletableFuture<String>> latest = new AtomicReference<>(new CompletableFuture<>());
        return request -> {
            CompletableFuture<String> own = new CompletableFuture<>();
            latest.getAndSet(own).complete(response);
            return own.join();
        };
    }

    /** Runs a leader whose first run does {@code first}, and returns the hold ID of each run. */
    private List<Long> runsAfter(Acquirable.Action<Exception> first) throws Exception {
        List<Long> runs = new ArrayList<>();
        Candidate candidate = client.election("e").run("", term -> {
            runs.add(term.id());
            if (runs.size() == 1) {
                first.run(term);
            }
        });
        candidate.await();
        return runs;
    }

    private static Acquirable.Action<Exception> failWith(Exception error) {
        return term -> {
            throw error;
        };
    }

    static Stream<Exception> outageErrors() {
        return Stream.of(
                OUTAGE,
                new OutcomeUnknownException("down", ""),
                new LostException(Code.RENEWAL_FAILED, "another client's hold"),
                new ExecutionException(OUTAGE),
                new RuntimeException(new CompletionException(OUTAGE)));
    }

    @ParameterizedTest
    @MethodSource("outageErrors")
    void aLeaderKeepsItsTermAfterAnOutageError(Exception error) throws Exception {
        assertEquals(List.of(1L, 1L), runsAfter(failWith(error)));
    }

    @Test
    void aLeaderWhoseConfirmationFailsCampaignsAgain() throws Exception {
        String lost = response(200, "{'state':'LOST','lost':{'code':'RELEASED'}}");
        List<Long> runs = runsAfter(term -> {
            cluster.respond("session/acquire", request -> request.body().number("id") == 1 ? lost : HELD);
            throw OUTAGE;
        });
        assertEquals(List.of(1L, 2L), runs);
        assertEquals(List.of(1L, 1L, 2L), cluster.ids("acquire"));
    }

    @Test
    void aSuspensionDuringTheConfirmationKeepsTheTerm() throws Exception {
        shortenTtl();
        cluster.respond("session/renew", REFUSAL);
        FutureTask<List<Long>> runs = inThread(() -> runsAfter(term -> {
            cluster.respond("session/acquire", SILENCE);
            throw OUTAGE;
        }));
        cluster.awaitRequests("session/acquire", 2);
        MockCluster.passDeadline(client);
        cluster.respond("session/acquire", HELD);
        cluster.respond("session/renew", RENEWED);
        assertEquals(List.of(1L, 1L), runs.get());
    }

    @Test
    void closingACandidateEndsItsConfirmation() throws Exception {
        Candidate candidate = client.election("e").run("", term -> {
            cluster.respond("session/acquire", SILENCE);
            throw OUTAGE;
        });
        cluster.awaitRequests("session/acquire", 2);
        candidate.close();
        assertEquals(List.of(1L), cluster.ids("acquire").stream().distinct().toList());
    }

    @Test
    void withoutAGracePeriodALeaderCampaignsAgainAfterAWrappedOutageError() throws Exception {
        client = builder().sessionGrace(Duration.ZERO).build();
        assertEquals(List.of(1L, 2L), runsAfter(failWith(new ExecutionException(OUTAGE))));
    }

    @Test
    void anotherErrorOfAValidTermEndsTheCampaign() {
        Exception error = new IllegalStateException();
        error.initCause(new IllegalStateException(error));
        assertEquals(
                error,
                assertThrows(ExecutionException.class, () -> runsAfter(failWith(error)))
                        .getCause());
    }

    @Test
    void aLateRenewalEndsASuspension() throws Exception {
        Hold hold = suspendedHold();
        cluster.respond("session/renew", late(RENEWED));
        hold.resume();
    }

    @Test
    void aLateRenewalOfALiveSessionCountsAndDoublesTheNextTimeout() throws Exception {
        cluster.respond("session/open", MockCluster.session(6000, "1"));
        cluster.respond("session/renew", late(MockCluster.session(6000, "1")));
        Hold hold = client.lock("a").acquire();
        cluster.awaitRequests("session/renew", 3);
        List<String> timeouts = cluster.server.requestsTo("/v1/session/renew").stream()
                .map(request -> request.headers().get("grpc-metadata-baton-attempt-timeout"))
                .toList();
        assertEquals(List.of("1200m", "1200m", "2400m"), timeouts.subList(0, 3));
        hold.check();
    }

    @Test
    void aSlowRenewalDoublesTheTimeoutOfOtherCalls() throws Exception {
        cluster.respond("session/open", MockCluster.session(9000, "1"));
        client.lock("a").acquire();
        cluster.respond("session/renew", late(MockCluster.session(9000, "1")));
        cluster.awaitRequests("session/renew", 3);
        cluster.respond(
                "session/acquire",
                request -> new CompletableFuture<String>()
                        .completeOnTimeout(HELD, 1700, TimeUnit.MILLISECONDS)
                        .join());
        client.lock("b").acquire();
        assertEquals(List.of(1L, 2L), cluster.ids("acquire"));
    }

    @Test
    void aLateRefusalEndsASuspension() throws Exception {
        Hold hold = suspendedHold();
        cluster.respond("session/renew", late(error("SESSION_EXPIRED")));
        assertEquals(
                Code.SESSION_EXPIRED,
                assertThrows(LostException.class, hold::resume).code());
    }

    @Test
    void aLateConfirmationResumesAHold() throws Exception {
        Hold hold = suspendedHold();
        cluster.respond("session/acquire", late(HELD));
        cluster.respond("session/renew", RENEWED);
        hold.resume();
    }

    @Test
    void aLateResponseToAWorkersOutcomeCountsWhileTheSessionIsNotConnected() throws Exception {
        Context context = suspendedHold().context;
        cluster.respond("queue/acknowledge", late(OK));
        Call call = new Call("/v1/queue/acknowledge", new Json(), Clock.NEVER).write();
        inThread(() -> new Deliveries(context).run(call)).get();
    }

    private Call sendSteadily(String rpc) {
        Call call = new Call("/v1/" + rpc, new Json(), Clock.NEVER);
        call.steady = true;
        call.attemptTimeout = Clock.millis(100);
        client.lock("a").context.transport.run(call);
        return call;
    }

    @Test
    void aLateResponseCountsFromWhenItsOwnAttemptWasSent() throws Exception {
        List<Long> arrivals = new CopyOnWriteArrayList<>();
        Function<MockServer.Request, String> late = late(OK);
        cluster.respond("session/renew", request -> {
            arrivals.add(Clock.now());
            return late.apply(request);
        });
        Call call = inThread(() -> sendSteadily("session/renew")).get();
        assertTrue(call.sentAt < arrivals.get(arrivals.size() - 2));
    }

    @Test
    void aLateResponseToABatchCountsForItsCalls() throws Exception {
        cluster.respond("session/release", SILENCE);
        CompletableFuture<Void> retried = new CompletableFuture<>();
        AtomicReference<MockServer.Request> first = new AtomicReference<>();
        cluster.respond("session/release/batch", request -> {
            if (!first.compareAndSet(null, request)) {
                retried.complete(null);
                return SILENCE;
            }
            retried.join();
            int size = request.body().list("calls", Json.class).size();
            return response(200, "{'results':[" + "{'result':{}},".repeat(size - 1) + "{'result':{}}]}");
        });
        List<CompletableFuture<Call>> calls = Stream.generate(() -> CompletableFuture.supplyAsync(
                        () -> sendSteadily("session/release"), task -> new Thread(task).start()))
                .limit(3 * Transport.PATH_REQUESTS_MAX)
                .toList();
        CompletableFuture.anyOf(calls.toArray(CompletableFuture[]::new)).get();
    }

    @Test
    void aSteadyCallKeepsAtMostEightAttemptsOpen() {
        Call call = new Call("/v1/session/renew", new Json(), Clock.NEVER);
        List<Call> forks = Stream.generate(() -> call.fork(8)).limit(10).toList();
        assertEquals(
                forks.subList(0, 2), forks.stream().filter(Call::isCancelled).toList());
    }

    private void releaseInTheBackground(Acquirable lock) throws InterruptedException {
        cluster.respond("session/release", error("INTERNAL"));
        lock.acquire().close();
    }

    @ParameterizedTest
    @ValueSource(strings = {"a", "b"})
    void aTryLockWaitsForItsClientsRelease(String name) throws Exception {
        releaseInTheBackground(client.lock("a", "b"));
        FutureTask<Optional<Hold>> attempt = inThread(client.lock(name)::tryAcquire);
        cluster.awaitRequests("session/release", 6);
        assertEquals(List.of(1L), cluster.ids("acquire"));
        cluster.respond("session/release", OK);
        assertTrue(attempt.get().isPresent());
    }

    @Test
    void neitherAnotherNameNorAnUntimedAcquisitionWaitsForARelease() throws Exception {
        releaseInTheBackground(client.lock("a"));
        assertTrue(client.lock("b").tryAcquire().isPresent());
        client.lock("a").acquire();
    }

    @Test
    void aWaitForAReleaseThatRunsOutIsUnavailable() throws Exception {
        releaseInTheBackground(client.lock("a"));
        assertThrows(UnavailableException.class, () -> client.lock("a").tryAcquire(Duration.ofNanos(1)));
    }

    @Test
    void closingTheClientEndsTheWaitForARelease() throws Exception {
        client = builder().timeout(Duration.ofHours(1)).build();
        releaseInTheBackground(client.lock("a"));
        FutureTask<Optional<Hold>> attempt = inThread(client.lock("a")::tryAcquire);
        cluster.awaitRequests("session/release", 6);
        client.close();
        assertInstanceOf(
                ClosedException.class,
                assertThrows(ExecutionException.class, attempt::get).getCause());
    }

    @Test
    void aNewSessionWaitsForTheReleaseOfALostOneUntilThatIsClosed() throws Exception {
        cluster.respond("session/release", REFUSAL);
        cluster.respond("session/close", REFUSAL);
        Hold hold = client.lock("a").acquire();
        hold.session.end(new LostException(Code.RENEWAL_FAILED, "test"));
        assertThrows(LostException.class, hold::close);
        assertThrows(UnavailableException.class, () -> client.lock("a").tryAcquire(Duration.ofNanos(1)));
        cluster.respond("session/close", OK);
        assertTrue(client.lock("a").detached().tryAcquire().isPresent());
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 1})
    void anotherIncarnationEndsALiveSession(int graceHours) throws Exception {
        client = builder().sessionGrace(Duration.ofHours(graceHours)).build();
        shortenTtl();
        Hold hold = client.lock("a").acquire();
        cluster.respond("session/renew", MockCluster.session(HOUR_MILLIS, "2"));
        assertEquals(Code.SESSION_EXPIRED, hold.whenLost().get().code());
    }

    /** Responds to renewals with {@code revision}, and returns the first one that has seen {@code seen}. */
    private CompletableFuture<Json> renewalThatHasSeen(String seen, String revision) {
        CompletableFuture<Json> renewal = new CompletableFuture<>();
        cluster.respond("session/renew", request -> {
            if (request.body().text("seen_revision").equals(seen)) {
                renewal.complete(request.body());
            }
            return response(200, "{'safe_ms':3000,'revision':'" + revision + "'}");
        });
        return renewal;
    }

    @Test
    void aRenewalCarriesTheHighestTokenAndTheIncarnation() throws Exception {
        String incarnation = Long.toUnsignedString(-1);
        cluster.respond("session/open", MockCluster.session(3000, incarnation));
        CompletableFuture<Json> renewal = renewalThatHasSeen("9", "0");
        for (String token : List.of("5", "9", "7")) {
            cluster.respond("session/acquire", response(200, "{'state':'HELD','fencing_token':'" + token + "'}"));
            client.lock("a").acquire().close();
        }
        assertEquals(incarnation, renewal.get().text("cluster_incarnation"));
    }

    @Test
    void aRenewalCarriesTheRevisionOfAnEarlierOne() throws Exception {
        shortenTtl();
        CompletableFuture<Json> renewal = renewalThatHasSeen("9", "9");
        client.lock("a").acquire();
        renewal.get();
    }

    @Test
    void aRenewalWithoutAnIncarnationIsNoDifference() throws Exception {
        Hold hold = suspendedHold();
        cluster.respond("session/renew", response(200, "{'safe_ms':" + HOUR_MILLIS + "}"));
        hold.resume();
    }
}
