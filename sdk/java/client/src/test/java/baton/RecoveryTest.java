package baton;

import static baton.MockCluster.HELD;
import static baton.MockCluster.OK;
import static baton.MockCluster.REFUSAL;
import static baton.MockCluster.SILENCE;
import static baton.MockCluster.inThread;
import static baton.MockCluster.late;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import baton.LostException.Code;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.logging.Logger;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** How leaders and renewals get through an outage and a slow recovery. */
class RecoveryTest {
    private static final int HOUR_MILLIS = 3_600_000;
    private static final String RENEWED = MockCluster.session(HOUR_MILLIS, "1");
    private static final Exception OUTAGE = new UnavailableException("down", "");

    private MockCluster cluster;
    private Client client;

    @BeforeEach
    void start() throws IOException {
        cluster = new MockCluster(HOUR_MILLIS);
        client = MockCluster.patient(builder().build());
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

    /** Runs a leader whose first run does {@code first}, and returns the hold ID of each run. */
    private List<Long> runsAfter(Acquirable.Action<Exception> first) throws Exception {
        List<Long> runs = new ArrayList<>();
        Candidate candidate = client.election("e").run("", term -> {
            runs.add(term.state.id());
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
    void anotherErrorOfAValidTermEndsAnAwaitedCampaign() {
        Exception error = new IllegalStateException();
        error.initCause(new IllegalStateException(error));
        Candidate candidate = client.election("e").run("", failWith(error));
        assertEquals(
                error, assertThrows(ExecutionException.class, candidate::await).getCause());
    }

    @Test
    void aLateRenewalEndsASuspension() throws Exception {
        Hold hold = suspendedHold();
        cluster.respond("session/renew", late(RENEWED));
        hold.resume();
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
        MockCluster.hedgeAfter(Duration.ofMillis(100), client);
        cluster.respond("session/acquire", late(HELD));
        cluster.respond("session/renew", RENEWED);
        hold.resume();
    }

    @Test
    void aLateResponseToAWorkersOutcomeCountsWhileTheSessionIsNotConnected() throws Exception {
        Context context = suspendedHold().state.context;
        MockCluster.hedgeAfter(Duration.ofMillis(100), client);
        cluster.respond("queue/acknowledge", late(OK));
        Call call = new Call("/v1/queue/acknowledge", new Json(), Clock.NEVER).write();
        inThread(() -> new Deliveries(context).run(call)).get();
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
    void aWaiterWithoutAStreamGetsItsGrantFromTheRenewalThatHasTheCursor() throws Exception {
        shortenTtl();
        cluster.respond("session/watch", SILENCE);
        cluster.respond("session/acquire", request -> cluster.ids("acquire").size() == 1 ? MockCluster.WAITING : HELD);
        cluster.respond("session/renew", request -> {
            boolean resumes = request.body().text("cursor").equals("c");
            String holds = resumes ? "{'id':'1','state':'HELD','fencing_token':'5'}" : "";
            return response(200, "{'safe_ms':3000,'cursor':'c','holds':[" + holds + "]}");
        });
        assertEquals(5, client.lock("a").acquire().token());
    }

    @Test
    void aStreamThatDoesNotOpenLogsAWarningAboutProxies() throws Exception {
        CompletableFuture<String> warning = new CompletableFuture<>();
        Logger logger = Logger.getLogger("baton");
        logger.setFilter(entry -> entry.getMessage().contains("buffers") && warning.complete(entry.getMessage()));
        try {
            shortenTtl();
            cluster.respond("session/renew", MockCluster.session(3000, "1"));
            cluster.respond("session/watch", response(502, "<html>"));
            client.health(Duration.ofMinutes(1));
            warning.get();
        } finally {
            logger.setFilter(null);
        }
    }

    @Test
    void aRenewalWithoutAnIncarnationIsNoDifference() throws Exception {
        Hold hold = suspendedHold();
        cluster.respond("session/renew", response(200, "{'safe_ms':" + HOUR_MILLIS + "}"));
        hold.resume();
    }
}
