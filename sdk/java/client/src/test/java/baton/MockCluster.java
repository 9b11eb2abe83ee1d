package baton;

import static baton.MockServer.response;

import java.io.IOException;
import java.lang.reflect.Field;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/** A server that grants every hold, and whose responses a test can replace at any time. */
final class MockCluster implements AutoCloseable {
    /** The response of a server that hangs. */
    static final String SILENCE = "";

    static final String OK = response(200, "{}");
    static final String HELD = response(200, "{'state':'HELD','fencing_token':'5'}");
    static final String WAITING = response(200, "{'state':'WAITING','fencing_token':'5'}");
    static final String REFUSAL = MockServer.error("OVERLOADED");

    final MockServer server;

    private final Map<String, Function<MockServer.Request, String>> responses = new ConcurrentHashMap<>();

    MockCluster(int ttlMillis) throws IOException {
        respond("session/open", session(ttlMillis, "1"));
        respond("session/renew", session(ttlMillis, "1"));
        respond("session/watch", MockServer.stream("{}"));
        respond("session/acquire", HELD);
        respond("session/release", MockServer::released);
        server = new MockServer(
                request -> responses.getOrDefault(request.path(), any -> OK).apply(request));
    }

    static String session(int ttlMillis, String incarnation) {
        return response(
                200,
                "{'session':'1','ttl_ms':" + ttlMillis + ",'safe_ms':" + ttlMillis + ",'cluster_incarnation':'"
                        + incarnation + "'}");
    }

    void respond(String rpc, String response) {
        respond(rpc, request -> response);
    }

    void respond(String rpc, Function<MockServer.Request, String> script) {
        responses.put("/v1/" + rpc, script);
    }

    /** Lets the deadline of the client's session pass without waiting for it. */
    static void passDeadline(Client client) throws Exception {
        Session session = client.lock("a").context.session(Clock.NEVER);
        Field deadline = Session.class.getDeclaredField("deadline");
        deadline.setAccessible(true);
        synchronized (session) {
            deadline.setLong(session, Clock.now());
        }
        session.loss();
    }

    List<Long> ids(String rpc) {
        return server.ids(rpc);
    }

    static Transport transportOf(Client client) {
        return client.lock("a").context.transport;
    }

    /** Sets the hedge delay of the client's calls. */
    static Client hedgeAfter(Duration delay, Client client) {
        transportOf(client).hedgeDelay = Clock.nanos(delay);
        return client;
    }

    /** Returns the client without hedges, which a stall of the test would otherwise add to the requests. */
    static Client patient(Client client) {
        return hedgeAfter(Duration.ofHours(1), client);
    }

    /** Holds back each response until the client has started another attempt. */
    static Function<MockServer.Request, String> late(String response) {
        AtomicReference<CompletableFuture<String>> latest = new AtomicReference<>(new CompletableFuture<>());
        return request -> {
            CompletableFuture<String> own = new CompletableFuture<>();
            latest.getAndSet(own).complete(response);
            return own.join();
        };
    }

    void awaitRequests(String rpc, int count) throws InterruptedException {
        while (server.requestsTo("/v1/" + rpc).size() < count) {
            Thread.sleep(10);
        }
    }

    static <T> FutureTask<T> inThread(Callable<T> work) {
        FutureTask<T> task = new FutureTask<>(work);
        new Thread(task).start();
        return task;
    }

    @Override
    public void close() throws IOException {
        server.close();
    }
}
