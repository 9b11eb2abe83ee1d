package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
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
                if (request.body().number("most") == 0 || request.body().flag("abandon")) {
                    yield response(200, "{'has_job_options':true}");
                } else if (waiting.size() == 1) {
                    delivered.countDown();
                }
                String job = waiting.poll();
                yield job == null ? "" : response(200, "{'has_job_options':true,'jobs':[" + job + "]}");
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
        job.session.end(new LostException(LostException.Code.RENEWAL_FAILED, "test"));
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

    /** Returns a server that refuses every acknowledgement with {@code refusal}. */
    private MockServer refusing(String refusal) throws IOException {
        return serverOf(request -> request.path().endsWith("/acknowledge") ? refusal : OK, JOB);
    }

    /** Expects one acknowledgement and then a call to {@code path}, whose body it returns. */
    private Json expectFallback(MockServer server, String path) throws InterruptedException {
        expect("/v1/queue/acknowledge a", path + " a");
        return server.requestsTo(path).get(0).body();
    }

    @Test
    void aFullQueueOfAnOlderClusterReturnsTheJobWithADelay() throws Exception {
        try (MockServer server = refusing(error("QUEUE_FULL"));
                Client client = clientOf(server).build()) {
            client.queue("q").work(1, job -> job.thenPush("full", "x"));
            assertEquals(1000, expectFallback(server, "/v1/queue/return").number("delay_ms"));
        }
    }

    @Test
    void aFullQueueIsReportedAndFailsNoJobEvenIfTheReturnIsRefused() throws Exception {
        Queue<String> reasons = new ArrayDeque<>(List.of("QUEUE_FULL", "QUOTA_EXCEEDED"));
        BlockingQueue<Throwable> errors = new LinkedBlockingQueue<>();
        try (MockServer server = serverOf(request -> reasons.isEmpty() ? OK : error(reasons.poll()), JOB);
                Client client = clientOf(server).build()) {
            Worker worker = client.queue("q").worker().onError(errors::add).start(job -> job.thenPush("full", "x"));
            assertEquals(QueueFullException.class, errors.take().getClass());
            assertEquals(QuotaExceededException.class, errors.take().getClass());
            worker.close();
            assertEquals(List.of(), server.requestsTo("/v1/queue/fail"));
        }
    }

    @Test
    void anOlderClusterIsNotAskedToExceedTheCapacity() throws Exception {
        try (MockServer server = serverOf(request -> OK, JOB);
                Client client = clientOf(server).build()) {
            client.queue("q").work(1, job -> job.thenPush("next", "x"));
            expect("/v1/queue/acknowledge a");
            assertFalse(server.requestsTo("/v1/queue/acknowledge").get(0).body().has("exceed_capacity"));
        }
    }

    @Test
    void aBatchOfFollowUpsNeedsItsCapability() throws Exception {
        CompletableFuture<Throwable> error = new CompletableFuture<>();
        try (MockServer server = serverOf(request -> OK, JOB);
                Client client = clientOf(server).build()) {
            client.queue("q")
                    .worker()
                    .onError(error::complete)
                    .start(job -> job.thenPushBatch("q", List.of(), List.of(NewJob.of("x"))));
            assertEquals(UnsupportedException.class, error.get().getClass());
        }
    }

    @Test
    void aFollowUpThatNeedsNewerMembersFailsTheAttempt() throws Exception {
        for (String reason : List.of("INVALID_ARGUMENT", "UNSUPPORTED")) {
            events.clear();
            String refusal = response(400, "{'code':3,'message':'unknown field','reason':'" + reason + "'}");
            try (MockServer server = refusing(refusal);
                    Client client = clientOf(server).build()) {
                client.queue("q")
                        .work(1, job -> job.thenPush("q", NewJob.of("x").tenant("t")));
                Json failure = expectFallback(server, "/v1/queue/fail");
                assertTrue(failure.text("reason").contains("UnsupportedException"));
            }
        }
    }

    @Test
    void tenantsAndSetsNeedTheirCapability() throws Exception {
        try (MockServer server = new MockServer(request -> response(200, "{'features':['job-options']}"));
                Client client = clientOf(server).build()) {
            JobQueue queue = client.queue("q");
            NewJob plain = NewJob.of("x").attempts(1);
            queue.push(plain.tenant(""));
            for (NewJob job : List.of(plain.tenant("a"), plain.partOf("a"), plain.after("a"))) {
                assertThrows(UnsupportedException.class, () -> queue.push(job));
            }
            assertThrows(UnsupportedException.class, () -> queue.setPolicy(new QueuePolicy().tenantConcurrency(1)));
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

    @Test
    void aPushOptionFailsOnAnOlderCluster() throws Exception {
        try (MockServer server = new MockServer(request -> OK);
                Client client = clientOf(server).build()) {
            assertThrows(
                    UnsupportedException.class,
                    () -> client.queue("q").push(NewJob.of("x").attempts(2)));
        }
    }

    @Test
    void anOlderClusterGetsNoNewFields() throws Exception {
        CompletableFuture<Json> failure = new CompletableFuture<>();
        try (MockServer server = new MockServer(request -> switch (request.path()) {
                    case "/v1/session/open" -> response(200, "{'session':'1','ttl_ms':600000,'safe_ms':600000}");
                    case "/v1/session/watch" -> MockServer.stream("{}");
                    case "/v1/queue/next" ->
                        request.body().number("most") == 0 ? OK : response(200, "{'jobs':[" + JOB + "]}");
                    case "/v1/queue/fail" -> {
                        failure.complete(request.body());
                        yield OK;
                    }
                    default -> OK;
                });
                Client client = clientOf(server).build()) {
            client.queue("q").worker().onError(error -> {}).start(job -> {
                job.reportProgress(1, "");
                throw new JobPostponedException(Duration.ofSeconds(1));
            });
            assertFalse(failure.get().has("stack_trace"));
            assertFalse(server.requestsTo("/v1/queue/next").get(1).body().has("isolate"));
        }
    }
}
