package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.logging.Logger;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class SessionTest {
    private static final String HELD = response(200, "{'state':'HELD','fencing_token':'5'}");

    /** Returns a server with a working session, except for the responses to one RPC. */
    private static MockServer server(int safeMillis, String rpc, Supplier<String> responses) throws IOException {
        return new MockServer(request -> switch (request.path().equals("/v1/session/" + rpc) ? "" : request.path()) {
            case "" -> responses.get();
            case "/v1/session/open", "/v1/session/renew" ->
                response(200, "{'session':'1','ttl_ms':" + safeMillis + ",'safe_ms':" + safeMillis + "}");
            case "/v1/session/watch" -> MockServer.stream("{}");
            case "/v1/session/acquire" -> HELD;
            case "/v1/session/release" -> MockServer.released(request);
            default -> response(200, "{}");
        });
    }

    @Test
    void aFirstLockUsesOneConnection() throws Exception {
        try (MockCluster cluster = new MockCluster(60_000);
                Client client = MockCluster.patient(
                        clientOf(cluster.server).user("root", "s3cret").build())) {
            // The session's stream gets every chance to take the idle connection.
            client.health();
            cluster.awaitRequests("session/watch", 1);
            client.lock("a").acquire().close();
            Stream<Socket> connections = Stream.of("/v3/auth/authenticate", "/v1/session/open", "/v1/session/acquire")
                    .map(path -> cluster.server.requestsTo(path).get(0).connection());
            assertEquals(
                    List.of(cluster.server.checks.getFirst().connection()),
                    connections.distinct().toList());
        }
    }

    @Test
    void listenersSeeEachStateAndAHealthCheckReplacesALostSession() throws Exception {
        BlockingQueue<SessionState> states = new LinkedBlockingQueue<>();
        try (MockServer server = server(1500, "renew", () -> "");
                Client client = clientOf(server).build()) {
            client.onState(state -> {
                throw new IllegalStateException();
            });
            client.onState(states::add);
            assertEquals(SessionState.IDLE, client.state());
            client.health(Duration.ofMinutes(1));
            assertEquals(SessionState.CONNECTED, states.take());
            assertEquals(SessionState.AT_RISK, states.take());
            assertEquals(SessionState.LOST, states.take());
            assertTrue(client.health(Duration.ofMinutes(1)).healthy());
            assertEquals(SessionState.CONNECTED, states.take());
        }
        assertTrue(states.contains(SessionState.CLOSED));
    }

    @Test
    void aHealthCheckReturnsItsError() throws Exception {
        try (MockServer server = server(60_000, "open", () -> error("PERMISSION_DENIED"));
                Client client = clientOf(server).build()) {
            assertTrue(client.health(Duration.ofMinutes(1)).error().orElseThrow() instanceof DeniedException);
        }
    }

    @Test
    void aDeniedSessionNamesTheLock() throws Exception {
        try (MockServer server = server(60_000, "open", () -> error("PERMISSION_DENIED"));
                Client client = clientOf(server).build()) {
            String message = assertThrows(DeniedException.class, client.lock("deploy")::acquire)
                    .getMessage();
            assertTrue(message.endsWith("(lock \"deploy\")"), message);
        }
    }

    @Test
    void aSurrenderWithholdsAStreamedLoss() throws Exception {
        CompletableFuture<Hold> term = new CompletableFuture<>();
        AtomicBoolean heldMeanwhile = new AtomicBoolean(true);
        try (MockServer server = server(60_000, "surrender", () -> {
                    heldMeanwhile.set(term.join().isHeld());
                    term.join().state.merge(Json.of("state", "LOST"));
                    return response(200, "{}");
                });
                Client client = clientOf(server).build()) {
            term.complete(client.election("e").campaign("").acquire());
            term.join().state.surrender("/v1/session/surrender", new Json());
            assertTrue(!heldMeanwhile.get() && term.join().state.knownLoss() == null);
        }
    }

    @Test
    void aSurrenderWithAnUnknownOutcomeIsALoss() throws Exception {
        try (MockServer server = server(60_000, "surrender", () -> error("INTERNAL"));
                Client client = clientOf(server).build()) {
            Hold term = client.election("e").campaign("").acquire();
            assertThrows(
                    OutcomeUnknownException.class, () -> term.state.surrender("/v1/session/surrender", new Json()));
            assertThrows(LostException.class, term::close);
        }
    }

    @Test
    void theStopMarginShortensTheSafeTime() throws Exception {
        Duration half = Duration.ofSeconds(30);
        try (MockServer server = server(60_000, "acquire", () -> HELD);
                Client client =
                        clientOf(server).ttl(half.plus(half)).stopMargin(half).build()) {
            Duration left = client.lock("a").call(Hold::timeLeft);
            assertTrue(!left.isZero() && left.compareTo(half) < 0);
        }
    }

    @Test
    void anAwaitedCandidateSurvivesAnErrorOfItsLoopButNotOneOfItsCallback() throws Exception {
        AtomicInteger terms = new AtomicInteger();
        Error own = new AssertionError();
        try (MockServer server = server(60_000, "acquire", () -> HELD);
                Client client = clientOf(server).build()) {
            Candidate candidate = client.election("a").run("", term -> {
                if (terms.incrementAndGet() > 1) {
                    throw own;
                }
                // The signal of the loss fails here, and once more when the candidate resigns.
                AtomicInteger signals = new AtomicInteger();
                Scope failing = new Scope(term.state.context, "", null, cause -> {
                    if (signals.incrementAndGet() <= 2) {
                        throw new InternalError();
                    }
                });
                failing.attach();
                assertThrows(
                        InternalError.class, () -> term.state.lose(new LostException(LostException.Code.RELEASED, "")));
            });
            assertEquals(
                    own,
                    assertThrows(ExecutionException.class, candidate::await).getCause());
        }
    }

    @Test
    void aStaleIdIsReplacedAndNotReleased() throws Exception {
        AtomicInteger calls = new AtomicInteger();
        try (MockServer server =
                        server(60_000, "acquire", () -> calls.getAndIncrement() == 0 ? error("STALE_HOLD_ID") : HELD);
                Client client = MockCluster.patient(clientOf(server).build())) {
            client.lock("a").acquire().close();
            assertEquals(List.of(1L, 2L), server.ids("acquire"));
            assertEquals(List.of(2L), server.ids("release"));
        }
    }

    @Test
    void anUnansweredAcquireIsReleased() throws Exception {
        try (MockServer server = server(60_000, "acquire", () -> null);
                Client client = clientOf(server).timeout(Duration.ofSeconds(3)).build()) {
            assertThrows(UnavailableException.class, () -> client.lock("a").acquire());
            while (!server.ids("release").contains(1L)) {
                Thread.sleep(10);
            }
        }
    }

    @Test
    void aReleaseThatFailsContinuesInTheBackground() throws Exception {
        AtomicBoolean healed = new AtomicBoolean();
        CountDownLatch delivered = new CountDownLatch(1);
        Supplier<String> release = () -> {
            if (!healed.get()) {
                return error("UNAVAILABLE");
            }
            delivered.countDown();
            return response(200, "{'released':[{'id':'1'}]}");
        };
        try (MockServer server = server(60_000, "release", release);
                Client client = clientOf(server).timeout(Duration.ofSeconds(2)).build()) {
            client.lock("a").acquire().close();
            healed.set(true);
            assertTrue(delivered.await(1, TimeUnit.MINUTES));
        }
    }

    @Test
    void aReleaseThatAnErrorCutsShortIsResumed() throws Exception {
        try (MockServer server =
                        server(60_000, "open", () -> response(200, "{'session':'1','ttl_ms':900,'safe_ms':60000}"));
                Client client = clientOf(server).build()) {
            Hold hold = client.lock("a").acquire();
            // The first signal of the loss fails, so close() repeats it and fails before it sends the release.
            Scope failing = new Scope(hold.state.context, "", null, cause -> {
                throw new InternalError();
            });
            failing.attach();
            assertThrows(
                    InternalError.class, () -> hold.state.lose(new LostException(LostException.Code.RELEASED, "")));
            assertThrows(InternalError.class, hold::close);
            failing.end();
            while (server.ids("release").isEmpty()) {
                Thread.sleep(10);
            }
        }
    }

    @Test
    void aLossThatOnlyTheReleaseReportsIsThrown() throws Exception {
        try (MockServer server = server(
                        60_000,
                        "release",
                        () -> response(200, "{'released':[{'id':'1','lost':{'code':'RELEASED'}}]}"));
                Client client = clientOf(server).build()) {
            Hold hold = client.lock("a").acquire();
            assertEquals(
                    LostException.Code.RELEASED,
                    assertThrows(LostException.class, hold::close).code());
        }
    }

    @Test
    void aSessionThatWasNotRenewedIsClosedOnlyAfterItsHoldsAreReleased() throws Exception {
        try (MockServer server = server(2000, "renew", () -> "");
                Client client = clientOf(server).build()) {
            Hold hold = client.lock("a").acquire();
            assertEquals(
                    LostException.Code.RENEWAL_FAILED, hold.whenLost().get().code());
            assertEquals(List.of(), server.ids("close"));
            assertThrows(LostException.class, hold::close);
            while (server.ids("close").isEmpty()) {
                Thread.sleep(10);
            }
        }
    }

    @Test
    void aFencedWriteAlsoComparesTheEnclosingHoldsThatAreNotReleased() throws Exception {
        try (MockServer server = server(60_000, "acquire", () -> HELD);
                Client client = clientOf(server).build()) {
            client.lock("outer").acquire();
            Hold middle = client.lock("middle").acquire();
            Hold inner = client.lock("inner").acquire();
            middle.close();
            assertThrows(LostException.class, () -> inner.put("k", "v"));
            assertEquals(
                    2,
                    server.requestsTo("/v3/kv/txn")
                            .get(0)
                            .body()
                            .list("compare", Json.class)
                            .size());
        }
    }

    @Test
    void eachWarningIsLoggedOnceEvenIfTheLoggerFails() throws Exception {
        String waiting = "{'holds':[{'id':1,'state':'WAITING','warning':'%s'}]}";
        String news = MockServer.stream(
                waiting.formatted("key a/1"),
                waiting.formatted("key a/1"),
                waiting.formatted("key a/2"),
                waiting.formatted("key a/1"),
                "{'holds':[{'id':1,'state':'HELD'}]}");
        CompletableFuture<String> stream = new CompletableFuture<>();
        List<String> logged = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("baton");
        logger.setFilter(entry -> {
            logged.add(entry.getMessage());
            throw new IllegalStateException();
        });
        try (MockServer server = new MockServer(request -> switch (request.path()) {
                    case "/v1/session/watch" -> stream.join();
                    case "/v1/session/acquire" -> {
                        stream.complete(news);
                        yield response(200, "{'state':'WAITING'}");
                    }
                    default -> response(200, "{'session':'1','ttl_ms':60000,'safe_ms':60000}");
                });
                Client client = clientOf(server).build()) {
            client.lock("a").backgroundRelease().acquire().close();
        } finally {
            logger.setFilter(null);
        }
        assertEquals(
                List.of("lock \"a\": key a/1", "lock \"a\": key a/2"),
                logged.stream().filter(line -> line.contains("key")).toList());
    }

    @Test
    void aSemaphoreRequestsTheLimitThatItHasSet() throws Exception {
        try (MockServer server = server(60_000, "acquire", () -> HELD);
                Client client = clientOf(server).build()) {
            DistributedSemaphore semaphore = client.semaphore("s", 1);
            semaphore.setLimit(2);
            semaphore.run(_ -> {});
            assertEquals(
                    2, server.requestsTo("/v1/session/acquire").get(0).body().number("limit"));
        }
    }

    @Test
    void anExpiringKeyWhoseCreationIsInDoubtIsRevoked() throws Exception {
        String opened = response(200, "{'session':'1'}");
        try (MockServer server = new MockServer(request -> request.path().endsWith("txn") ? null : opened);
                Client client = clientOf(server).timeout(Duration.ofSeconds(3)).build()) {
            assertThrows(OutcomeUnknownException.class, () -> client.kv().putIfAbsent("k", "v", Duration.ofHours(1)));
            assertEquals(1, server.requestsTo("/v1/session/close").get(0).body().number("session"));
        }
    }
}
