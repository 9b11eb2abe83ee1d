package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import org.junit.jupiter.api.Test;

class AttemptTest {
    private static final String OK = response(200, "{}");
    private static final String JOB = "{'id':'a','fencing_token':'7'}";

    /** The outcomes, the starts of suspects and the end of the session, in order. */
    private final BlockingQueue<String> events = new LinkedBlockingQueue<>();

    private final CountDownLatch delivered = new CountDownLatch(1);
    private final CountDownLatch renewed = new CountDownLatch(1);

    /** Returns a server that delivers one job in each poll. {@code script} responds to the calls about a job. */
    private MockServer serverOf(Function<MockServer.Request, String> script, String... jobs) throws IOException {
        Queue<String> waiting = new ArrayDeque<>(List.of(jobs));
        return new MockServer(request -> switch (request.path()) {
            case "/v1/session/open" -> response(200, "{'session':'1','ttl_ms':600000,'safe_ms':600000}");
            case "/v1/session/watch" -> MockServer.stream("{}");
            case "/v1/session/renew" -> {
                renewed.countDown();
                yield OK;
            }
            case "/v1/queue/next" -> {
                if (request.body().flag("abandon")) {
                    yield OK;
                } else if (waiting.size() == 1) {
                    delivered.countDown();
                }
                String job = waiting.poll();
                yield job == null ? "" : response(200, "{'jobs':[" + job + "]}");
            }
            default -> {
                events.add((request.path() + " " + request.body().text("id")).strip());
                yield script.apply(request);
            }
        });
    }

    private void expect(String... expected) throws InterruptedException {
        for (String event : expected) {
            assertEquals(event, events.take());
        }
    }

    private static void loseSession(Job job) {
        job.state.session.end(new LostException(LostException.Code.RENEWAL_FAILED, "test"));
    }

    @Test
    void aSuccessIsRetriedAfterTheSessionsDeadlineAndBeforeItsRevocation() throws Exception {
        Queue<String> responses = new ArrayDeque<>(List.of(error("UNAVAILABLE"), OK, OK));
        try (MockServer server = serverOf(request -> responses.isEmpty() ? OK : responses.poll(), JOB);
                Client client = clientOf(server).build()) {
            client.queue("q").work(1, AttemptTest::loseSession);
            expect("/v1/queue/acknowledge a", "/v1/queue/acknowledge a", "/v1/session/close");
        }
    }

    @Test
    void aLostSessionIsRenewedForItsHandlers() throws Exception {
        try (MockServer server = serverOf(request -> OK, JOB);
                Client client = clientOf(server).build()) {
            client.queue("q").work(1, job -> {
                loseSession(job);
                Threads.uninterruptibly(() -> renewed.await(1, TimeUnit.MINUTES));
            });
            expect("/v1/queue/acknowledge a", "/v1/session/close");
            assertEquals(0, renewed.getCount());
        }
    }

    @Test
    void aRefusedFollowUpFailsTheAttempt() throws Exception {
        try (MockServer server = serverOf(
                        request -> request.path().endsWith("/acknowledge") ? error("QUOTA_EXCEEDED") : OK, JOB);
                Client client = clientOf(server).build()) {
            client.queue("q").work(1, job -> job.thenPush("q", "x"));
            expect("/v1/queue/acknowledge a", "/v1/queue/fail a");
            Json failure = server.requestsTo("/v1/queue/fail").getFirst().body();
            assertTrue(failure.text("reason").contains("QuotaExceededException"));
        }
    }

    @Test
    void aBatchThatAProxyRefusesForItsSizeIsSplit() throws Exception {
        try (MockServer proxy = new MockServer(request -> request.body().size() > 1 << 20
                        ? response(413, "<html>")
                        : response(200, "{'jobs':[{'id':'a'}]}"));
                Client client = clientOf(proxy).build()) {
            NewJob job = NewJob.of("x".repeat(600_000));
            assertEquals(2, client.queue("q").pushMany(List.of(job, job)).size());
        }
    }

    @Test
    void aBulkPushAnnouncesItsLaterJobsAndReportsThePartsBeforeAFailure() throws Exception {
        try (MockServer server = new MockServer(request -> request.body().has("remaining")
                        ? response(200, "{'jobs':[{'id':'a'}]}")
                        : error("PERMISSION_DENIED"));
                Client client = clientOf(server).build()) {
            NewJob job = NewJob.of("x".repeat(800_000));
            PartlyPushedException error = assertThrows(
                    PartlyPushedException.class, () -> client.queue("q").pushMany(List.of(job, job, job)));
            assertEquals(List.of(2, 0), List.of(error.pushed().size(), error.uncertain()));
            assertEquals(
                    List.of("2 false", "1 true", "0 true"),
                    server.requestsTo("/v1/queue/push-all").stream()
                            .map(request -> request.body().number("remaining") + " "
                                    + request.body().flag("admitted"))
                            .distinct()
                            .toList());
        }
    }

    @Test
    void aFailureAfterTheLossSignalIsNotCharged() throws Exception {
        try (MockServer server = serverOf(request -> OK, JOB);
                Client client = clientOf(server).build()) {
            client.queue("q").work(1, job -> {
                loseSession(job);
                job.check();
            });
            expect("/v1/queue/return a");
        }
    }

    @Test
    void aSuspectStartsAfterTheOtherOutcomes() throws Exception {
        try (MockServer server = serverOf(request -> OK, JOB, "{'id':'b','fencing_token':'8','isolated':true}");
                Client client = clientOf(server).build()) {
            client.queue("q").work(3, job -> delivered.await());
            expect("/v1/queue/acknowledge a", "/v1/queue/start b", "/v1/queue/acknowledge b");
        }
    }

    private static String suspect(String id, boolean exclusive) {
        return "{'id':'%s','fencing_token':'7','isolated':true,'isolation_ms':1,'exclusive':%b}"
                .formatted(id, exclusive);
    }

    @Test
    void longSuspectsRegainTheirConcurrency() throws Exception {
        CountDownLatch together = new CountDownLatch(3);
        try (MockServer server =
                        serverOf(request -> OK, suspect("a", false), suspect("b", false), suspect("c", false));
                Client client = clientOf(server).build()) {
            client.queue("q").work(3, job -> {
                together.countDown();
                together.await();
            });
            together.await();
        }
    }

    @Test
    void noSuspectStartsBesideALastAttempt() throws Exception {
        expectNoOverlap(suspect("a", true), suspect("b", false));
    }

    @Test
    void aLastAttemptStartsBesideNoSuspect() throws Exception {
        expectNoOverlap(suspect("a", false), suspect("b", true));
    }

    private void expectNoOverlap(String... jobs) throws Exception {
        CountDownLatch finish = new CountDownLatch(1);
        try (MockServer server = serverOf(request -> OK, jobs);
                Client client = clientOf(server).build()) {
            client.queue("q").work(2, job -> finish.await());
            expect("/v1/queue/start a");
            delivered.await();
            String early = events.poll(200, TimeUnit.MILLISECONDS);
            finish.countDown();
            assertNull(early);
            expect("/v1/queue/acknowledge a", "/v1/queue/start b");
        }
    }
}
