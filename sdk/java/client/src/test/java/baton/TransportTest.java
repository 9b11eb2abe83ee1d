package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetSocketAddress;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;

class TransportTest {
    private static final String SEVEN = response(200, "{'value':'7'}");
    private static final String REQUEST_ID = "grpc-metadata-baton-request-id";
    private static final Duration SHORT = Duration.ofSeconds(2);

    static Stream<String> failures() {
        return Stream.of(
                null,
                "",
                "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{",
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n-1\r\n",
                "HTTP/1.1 307 Moved\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n",
                "SSH-2.0\r\n",
                response(200, "<html>"),
                response(502, "<html>"),
                response(404, "no such page"),
                response(503, "{'code':503,'message':'no upstream','reason':'ServiceUnavailable'}"),
                response(400, "{'code':3,'message':'a code without a reason'}"),
                error("UNAVAILABLE"),
                error("OUTCOME_UNKNOWN"));
    }

    @ParameterizedTest
    @MethodSource("failures")
    void aWriteFailsOverWithItsRequestIdAndTheClientStaysThere(String failure) throws Exception {
        try (MockServer bad = new MockServer(request -> failure);
                MockServer good = new MockServer(request -> SEVEN);
                Client client = MockCluster.patient(clientOf(bad, good).build())) {
            // A member that has just responded to the check would keep its client.
            MockCluster.transportOf(client)
                    .floor
                    .check("/v1/counter", step -> JsonParser.parse("{\"version\":\"0.2.0\",\"feature_level\":22}"));
            assertEquals(7, client.counter("c").add(1));
            assertEquals(7, client.counter("c").add(1));
            assertEquals(1, bad.requests.size());
            String id = bad.requests.get(0).headers().get(REQUEST_ID);
            assertEquals(id, good.requests.get(0).headers().get(REQUEST_ID));
            assertNotEquals(id, good.requests.get(1).headers().get(REQUEST_ID));
        }
    }

    @ParameterizedTest
    @MethodSource("failures")
    void aFailedCheckOfTheFloorFailsOver(String failure) throws Exception {
        try (MockServer bad = new MockServer(request -> SEVEN);
                MockServer good = new MockServer(request -> SEVEN);
                Client client = clientOf(bad, good).build()) {
            bad.capabilities = () -> failure;
            assertEquals(7, client.counter("c").add(1));
            assertEquals(List.of(), bad.requests);
        }
    }

    @Test
    void anUnansweredWriteIsOutcomeUnknownButAReadIsUnavailable() throws Exception {
        try (MockServer server = new MockServer(request -> null);
                Client client = clientOf(server).timeout(SHORT).build()) {
            assertThrows(
                    OutcomeUnknownException.class, () -> client.counter("c").add(1));
            assertThrows(UnavailableException.class, () -> client.counter("c").get());
        }
    }

    @Test
    void anAttemptThatTheDeadlineCutsShortKeepsTheEarlierFailure() throws Exception {
        AtomicInteger calls = new AtomicInteger();
        String[] responses = {SEVEN, response(502, "<html>"), ""};
        try (MockServer server = new MockServer(request -> responses[Math.min(calls.getAndIncrement(), 2)]);
                Client warmUp = clientOf(server).build();
                Client client = clientOf(server).timeout(SHORT).build()) {
            warmUp.counter("c").get();
            Counter counter = client.counter("c");
            String message =
                    assertThrows(UnavailableException.class, counter::get).getMessage();
            assertTrue(message.contains("502"), message);
        }
    }

    @Test
    void unavailableNamesEachEndpoint() throws Exception {
        try (MockServer first = new MockServer(request -> error("UNAVAILABLE"));
                MockServer second = new MockServer(request -> error("UNAVAILABLE"));
                Client client = clientOf(first, second).timeout(SHORT).build()) {
            String message = assertThrows(
                            UnavailableException.class,
                            () -> client.counter("c").get())
                    .getMessage();
            assertTrue(message.contains(first.address()) && message.contains(second.address()), message);
        }
    }

    @Test
    void aServerThatIsNotBatonIsUnsupported() throws Exception {
        try (MockServer server = new MockServer(request -> SEVEN);
                Client client = clientOf(server).build()) {
            server.capabilities = () -> response(404, "{'code':5,'message':'Not Found'}");
            assertThrows(UnsupportedException.class, () -> client.lock("a").acquire());
        }
    }

    @Test
    void onceTheClusterHasServedACallA404IsRetried() throws Exception {
        AtomicInteger calls = new AtomicInteger();
        String[] responses = {response(404, "<html>"), response(404, "{'code':5,'message':'Not Found'}"), SEVEN};
        try (MockServer server = new MockServer(request -> responses[calls.getAndIncrement()]);
                Client client = clientOf(server).build()) {
            assertEquals(7, client.counter("c").get());
        }
    }

    @Test
    void aReusedConnectionThatThePeerClosesDoesNotCauseAFailover() throws Exception {
        AtomicInteger calls = new AtomicInteger();
        try (MockServer first = new MockServer(request -> calls.incrementAndGet() == 2 ? null : SEVEN);
                MockServer second = new MockServer(request -> SEVEN);
                Client client = MockCluster.patient(clientOf(first, second).build())) {
            client.counter("c").get();
            client.counter("c").get();
            assertEquals(List.of(), second.requests);
        }
    }

    @Test
    void aRejectedTokenIsReplacedByANewLogin() throws Exception {
        AtomicInteger logins = new AtomicInteger();
        try (MockServer server = new MockServer(request -> {
                    if (request.path().endsWith("authenticate")) {
                        return response(200, "{'token':'t" + logins.incrementAndGet() + "'}");
                    }
                    return "t1".equals(request.headers().get("authorization")) ? error("UNAUTHENTICATED") : SEVEN;
                });
                Client client = clientOf(server).user("u", "p").build()) {
            assertEquals(7, client.counter("c").get());
            assertEquals(2, logins.get());
        }
    }

    @Test
    void aShortCallCompletesInAnInterruptedThreadAndKeepsTheStatus() throws Exception {
        try (MockServer server = new MockServer(request -> SEVEN);
                Client client = clientOf(server).build()) {
            Thread.currentThread().interrupt();
            assertEquals(7, client.counter("c").get());
            assertTrue(Thread.interrupted());
        }
    }

    @Test
    void afterAFailoverTheSessionsStreamFollowsARenewal() throws Exception {
        // The ratio of safe_ms to the TTL makes a renewal due every second, although the session survives a long stall.
        String session = response(200, "{'session':'1','ttl_ms':120000,'safe_ms':4800000,'state':'HELD'}");
        String failure = "{\"error\":{\"code\":14,\"message\":\"stopping\",\"reason\":\"UNAVAILABLE\"}}\n";
        BlockingQueue<String> paths = new LinkedBlockingQueue<>();
        CountDownLatch held = new CountDownLatch(1);
        try (MockServer first = new MockServer(request -> {
                    if (request.path().endsWith("open") || request.path().endsWith("acquire")) {
                        return session;
                    } else if (!request.path().endsWith("watch")) {
                        // Renewals and failback probes neither succeed here nor move the client.
                        return error("OVERLOADED");
                    }
                    Threads.uninterruptibly(() -> held.await(1, TimeUnit.MINUTES));
                    // The stream opens before it fails. One that never opens can be put off for 30 to 60 s.
                    return MockServer.stream("{}") + Integer.toHexString(failure.length()) + "\r\n" + failure + "\r\n";
                });
                MockServer second = new MockServer(request -> {
                    paths.add(request.path());
                    return request.path().endsWith("watch") ? MockServer.stream("{}") : session;
                });
                Client client = MockCluster.patient(clientOf(first, second).build())) {
            client.lock("a").acquire();
            held.countDown();
            assertEquals("/v1/session/renew", paths.take());
            String next = paths.take();
            while (next.equals("/v1/session/renew")) {
                next = paths.take();
            }
            assertEquals("/v1/session/watch", next);
        }
    }

    @Test
    void aRequestThatIsTooLargeForAProxyIsInvalid() throws Exception {
        try (MockServer proxy = new MockServer(request -> response(413, "<html>"));
                Client client = clientOf(proxy).build()) {
            assertThrows(InvalidException.class, () -> client.kv().put("k", "v"));
        }
    }

    @Test
    void aHostIsReachedThroughItsSecondAddress() throws Exception {
        try (MockServer server = new MockServer(request -> SEVEN);
                Socket refusing = new Socket();
                Client client =
                        clientOf().endpoints("members.test:" + server.port()).build()) {
            // The file src/test/hosts lists this address first.
            refusing.bind(new InetSocketAddress("127.0.0.2", server.port()));
            assertEquals(7, client.counter("c").get());
        }
    }

    @Test
    void eachFailoverMovesToTheNextAddress() throws Exception {
        List<String> tried = new CopyOnWriteArrayList<>();
        String[] responses = {null, error("UNAVAILABLE"), response(200, "{'token':'t'}"), error("UNAVAILABLE"), SEVEN};
        Function<String, String> respond = server -> {
            tried.add(server);
            return responses[tried.size() - 1];
        };
        try (MockServer second = new MockServer(request -> respond.apply("second"));
                MockServer first = new MockServer("127.0.0.2", second.port(), request -> respond.apply("first"));
                Client client = MockCluster.patient(clientOf()
                        .endpoints("members.test:" + first.port())
                        .user("u", "p")
                        .build())) {
            first.capabilities = () -> MockServer.CAPABILITIES.replaceFirst("\r\n", "\r\nConnection: close\r\n");
            assertEquals(7, client.counter("c").get());
            assertEquals(List.of("first", "second", "first", "first", "second"), tried);
        }
    }

    @ParameterizedTest
    @CsvSource({
        "a_b.test, A_B.test., true",
        "*.test, a_b.test, true",
        "*.test, a_b.c.test, false",
        "*, a_b, false",
        "ab.test, a_b.test, false"
    })
    void aCertificateCoversANameWithAnUnderscore(String name, String host, boolean covers) {
        assertEquals(covers, Tls.covers(name, host));
    }
}
