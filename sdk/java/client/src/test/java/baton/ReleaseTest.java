package baton;

import static baton.MockCluster.HELD;
import static baton.MockCluster.REFUSAL;
import static baton.MockCluster.SILENCE;
import static baton.MockCluster.inThread;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.LostException.Code;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The client's timeout outlasts a test, so that it cannot be what ends a wait. */
class ReleaseTest {
    private MockCluster cluster;
    private Client client;

    @BeforeEach
    void start() throws IOException {
        cluster = new MockCluster(3_600_000);
        client = MockCluster.patient(MockServer.clientOf(cluster.server)
                .timeout(Duration.ofHours(1))
                .sessionGrace(Duration.ofHours(1))
                .closeTimeout(Duration.ZERO)
                .build());
    }

    @AfterEach
    void stop() throws IOException {
        client.forgetBareHolds();
        client.close();
        cluster.close();
    }

    private void leavePending(Acquirable lock) throws InterruptedException {
        cluster.respond("session/release", SILENCE);
        lock.backgroundRelease().acquire().close();
    }

    private String carriedByTheLastAcquisition() {
        return cluster.server
                .requestsTo("/v1/session/acquire")
                .getLast()
                .body()
                .list("releases", Json.class)
                .toString()
                .replace("\"", "");
    }

    @ParameterizedTest
    @CsvSource(
            delimiter = '|',
            value = {"a | [{session:1,ids:[1]}]", "b | [{session:1,ids:[1]}]", "c | []"})
    void anAcquisitionCarriesThePendingReleasesOfItsNames(String name, String carried) throws Exception {
        leavePending(client.lock("a", "b"));
        client.lock(name).tryAcquire();
        assertEquals(carried, carriedByTheLastAcquisition());
    }

    @Test
    void anAcquisitionDoesNotScanTheUnrelatedReleases() throws Exception {
        cluster.respond("session/release", SILENCE);
        Hold hold = client.lock("a").acquire();
        hold.state.release(0);
        // Only a scan would find this name.
        hold.state.names.add("b");
        client.lock("b").tryAcquire();
        assertEquals("[]", carriedByTheLastAcquisition());
    }

    @Test
    void aCampaignWithAPriorityCarriesThePendingRelease() throws Exception {
        Acquirable candidacy = client.election("e").priority(1).campaign("");
        leavePending(candidacy);
        candidacy.acquire();
        assertEquals("[{session:1,ids:[1]}]", carriedByTheLastAcquisition());
    }

    @Test
    void aWaiterThatRejoinsCarriesTheReleaseOfItsLostSession() throws Exception {
        cluster.respond(
                "session/acquire", request -> request.body().number("session") == 1 ? MockCluster.WAITING : HELD);
        cluster.respond("session/release", REFUSAL);
        cluster.respond("session/close", REFUSAL);
        Session lost = client.lock("a").context.session(Clock.NEVER);
        cluster.respond("session/open", response(200, "{'session':'2','ttl_ms':3600000,'safe_ms':3600000}"));
        FutureTask<Hold> waiter = inThread(client.lock("a")::acquire);
        cluster.awaitRequests("session/acquire", 1);
        lost.end(new LostException(Code.RENEWAL_FAILED, "test"));
        waiter.get();
        assertEquals("[{session:1,ids:[1]}]", carriedByTheLastAcquisition());
        cluster.respond("session/close", MockCluster.OK);
    }

    @Test
    void eachAttemptOfARenewalCarriesThePendingReleases() throws Exception {
        CompletableFuture<List<String>> carried = new CompletableFuture<>();
        cluster.respond("session/open", MockCluster.session(3000, "1"));
        cluster.respond("session/release", SILENCE);
        cluster.respond("session/renew", request -> {
            if (request.body().has("releases")) {
                carried.complete(request.body().list("releases", String.class));
            }
            return REFUSAL;
        });
        Hold hold = client.lock("a").acquire();
        cluster.awaitRequests("session/renew", 1);
        hold.state.release(0);
        assertEquals(List.of("1"), carried.get());
    }

    @Test
    void pendingReleasesShareOneCall() throws Exception {
        CompletableFuture<Void> unblocked = new CompletableFuture<>();
        cluster.respond("session/release", request -> {
            unblocked.join();
            return MockServer.released(request);
        });
        for (String name : List.of("a", "b", "c")) {
            client.lock(name).acquire().state.release(0);
            cluster.awaitRequests("session/release", 1);
        }
        unblocked.complete(null);
        cluster.awaitRequests("session/release", 2);
        assertEquals(
                List.of("2", "3"),
                cluster.server.requestsTo("/v1/session/release").get(1).body().list("ids", String.class));
    }

    @Test
    void anIdThatTheResponseOmitsIsSentAgain() throws Exception {
        cluster.respond(
                "session/release",
                request -> cluster.ids("release").size() < 3 ? MockCluster.OK : MockServer.released(request));
        client.lock("a").acquire().close();
        assertEquals(List.of(1L, 1L, 1L), cluster.ids("release"));
    }

    @Test
    void aBackgroundReleaseDoesNotWaitAndCloseEndsItsHold() throws Exception {
        leavePending(client.lock("a"));
        client.close();
        cluster.awaitRequests("session/close", 1);
    }

    /** Releases lock "a", and returns its hold, whose release lingers for this long. */
    private Hold linger(Duration duration) throws InterruptedException {
        client.lock("a").context.linger = Clock.nanos(duration);
        Hold hold = client.lock("a").backgroundRelease().acquire();
        hold.close();
        return hold;
    }

    @ParameterizedTest
    @CsvSource({"a, PT1H", "b, PT1H", "a, PT0S"})
    void aBackgroundReleaseNeedsNoCallIfAnAcquisitionFollows(String name, Duration timeout) throws Exception {
        Hold hold = linger(Duration.ofHours(1));
        cluster.respond("session/acquire", response(200, "{'state':'HELD','releases_ended':true}"));
        client.lock(name).acquire(timeout);
        assertEquals("[{session:1,ids:[1]}]", carriedByTheLastAcquisition());
        assertTrue(hold.state.isReleased());
        assertEquals(List.of(), cluster.ids("release"));
    }

    @Test
    void aTryCarriesNoUnrelatedRelease() throws Exception {
        linger(Duration.ofHours(1));
        client.lock("b").tryAcquire();
        assertEquals("[]", carriedByTheLastAcquisition());
    }

    @Test
    void aHoldIsInvalidWhileItsReleaseLingers() throws Exception {
        assertThrows(LostException.class, linger(Duration.ofHours(1))::check);
    }

    @ParameterizedTest
    @CsvSource({"refused", "unconfirmed", "interrupted"})
    void anAcquisitionThatDoesNotConfirmAReleaseMakesItDue(String end) throws Exception {
        linger(Duration.ofHours(1));
        var responses = Map.of("refused", error("PERMISSION_DENIED"), "unconfirmed", HELD, "interrupted", SILENCE);
        cluster.respond("session/acquire", responses.get(end));
        FutureTask<Hold> next = inThread(client.lock("b")::acquire);
        cluster.awaitRequests("session/acquire", 2);
        next.cancel(end.equals("interrupted"));
        cluster.awaitRequests("session/release", 1);
        assertEquals(1, cluster.ids("release").getFirst());
    }

    @Test
    void aReleaseDoesNotWaitForAnAcquisitionThatHangs() throws Exception {
        linger(Duration.ofMillis(20));
        cluster.respond("session/acquire", SILENCE);
        inThread(client.lock("b")::acquire);
        cluster.awaitRequests("session/release", 1);
    }

    @Test
    void closeSendsALingeringReleaseEvenIfTheSessionStaysOpen() throws Exception {
        client.lock("b").detached().acquire();
        linger(Duration.ofHours(1));
        client.close();
        assertEquals(List.of(2L), cluster.ids("release").stream().distinct().toList());
    }

    @Test
    void aCloseThatTimesOutReleasesOnlyTheRegistrations() throws Exception {
        CompletableFuture<Void> running = new CompletableFuture<>();
        CompletableFuture<Void> done = new CompletableFuture<>();
        inThread(() -> client.lock("a").call(hold -> running.complete(null) ? done.join() : null));
        running.get();
        client.lock("b").detached().acquire();
        client.group("g").join("member", "");
        client.close();
        assertEquals(List.of(3L), cluster.ids("release").stream().distinct().toList());
        assertEquals(List.of(), cluster.ids("close"));
        done.complete(null);
    }

    @Test
    void aReleaseReportsARevokedSession() throws Exception {
        cluster.respond("session/release", error("SESSION_EXPIRED"));
        assertEquals(
                Code.SESSION_EXPIRED,
                assertThrows(LostException.class, client.lock("a").acquire()::close)
                        .code());
    }

    @Test
    void aReleaseInAnInterruptedVirtualThreadCompletesAndKeepsTheStatus() throws Exception {
        Hold hold = client.lock("a").detached().acquire();
        CompletableFuture<Void> unblocked = new CompletableFuture<>();
        cluster.respond("session/release", request -> {
            unblocked.join();
            return MockServer.released(request);
        });
        FutureTask<Boolean> release = new FutureTask<>(() -> {
            hold.close();
            return Thread.interrupted() && hold.state.isReleased();
        });
        Thread thread = Thread.ofVirtual().start(release);
        cluster.awaitRequests("session/release", 1);
        thread.interrupt();
        unblocked.complete(null);
        assertTrue(release.get());
    }
}
