package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class BatchTest {
    private static final String SEVEN = "{'result':{'value':'7'}}";

    private final Semaphore arrived = new Semaphore(0);
    private final Semaphore unblocked = new Semaphore(0);
    private final BlockingQueue<String> responses = new LinkedBlockingQueue<>();
    private final Call first = call("first");
    private final Call second = call("second");
    private MockServer server;
    private Client client;
    private Future<Json> firstResult;
    private Future<Json> secondResult;

    private static Call call(String counter) {
        return new Call("/v1/counter", Json.of("counter", counter), Clock.NEVER).write();
    }

    private static Thread spawn(Runnable task) {
        Thread thread = new Thread(task);
        thread.start();
        return thread;
    }

    /** Returns once the task waits in a backlog. */
    private static <T> Future<T> enqueue(Callable<T> task) throws InterruptedException {
        FutureTask<T> result = new FutureTask<>(task);
        Thread thread = spawn(result);
        while (!(LockSupport.getBlocker(thread) instanceof Call)) {
            Thread.sleep(1);
        }
        return result;
    }

    private static Throwable errorOf(Future<Json> result) {
        return assertThrows(ExecutionException.class, result::get).getCause();
    }

    @BeforeEach
    void queueTwoCallsBehindBlockedOnes() throws Exception {
        server = new MockServer(request -> {
            arrived.release();
            if (request.path().endsWith("/batch")) {
                return Threads.uninterruptibly(responses::take);
            } else if (request.body().text("counter").equals("blocked")) {
                unblocked.acquireUninterruptibly();
            }
            return response(200, "{'value':'1'}");
        });
        client = MockCluster.patient(clientOf(server).build());
        Transport transport = client.shards("g").context.transport;
        for (int i = 0; i < Transport.PATH_REQUESTS_MAX; i++) {
            spawn(new FutureTask<>(() -> transport.run(call("blocked"))));
            arrived.acquire();
        }
        firstResult = enqueue(() -> transport.runInterruptibly(first));
        secondResult = enqueue(() -> transport.runInterruptibly(second));
    }

    @AfterEach
    void close() throws IOException {
        client.close();
        unblocked.release(Transport.PATH_REQUESTS_MAX);
        server.close();
    }

    private void sendBatch() throws InterruptedException {
        unblocked.release();
        arrived.acquire();
    }

    private void respond(String... results) {
        responses.add(response(200, "{'results':[" + String.join(",", results) + "]}"));
    }

    @Test
    void eachCallGetsItsOwnResult() throws Exception {
        respond("{'error':{'reason':'CONFLICT'}}", SEVEN);
        sendBatch();
        assertInstanceOf(ConflictException.class, errorOf(firstResult));
        assertEquals(7, secondResult.get().number("value"));
    }

    @Test
    void aCallIsRetriedAloneWithItsRequestId() throws Exception {
        respond("{'error':{'reason':'OUTCOME_UNKNOWN'}}", SEVEN);
        sendBatch();
        firstResult.get();
        List<Json> calls = server.requestsTo("/v1/counter/batch").get(0).body().list("calls", Json.class);
        MockServer.Request retry = server.requests.get(server.requests.size() - 1);
        assertEquals(calls.get(0).text("request_id"), retry.headers().get("grpc-metadata-baton-request-id"));
    }

    @ParameterizedTest
    @ValueSource(ints = {403, 404, 413})
    void theCallsOfARefusedBatchAreSentAlone(int status) throws Exception {
        responses.add(response(status, "<html>"));
        sendBatch();
        assertEquals(1, firstResult.get().number("value"));
        assertEquals(1, secondResult.get().number("value"));
    }

    @Test
    void aCallThatEndsInTheBacklogIsUnavailable() {
        first.cancel();
        assertInstanceOf(UnavailableException.class, errorOf(firstResult));
    }

    @Test
    void aCallThatEndsInASentBatchHasAnUnknownOutcome() throws Exception {
        sendBatch();
        first.cancel();
        assertInstanceOf(OutcomeUnknownException.class, errorOf(firstResult));
    }

    @Test
    void aBatchOutlastsAnInterruptedCaller() throws Exception {
        sendBatch();
        firstResult.cancel(true);
        respond("{'result':{}}", SEVEN);
        assertEquals(7, secondResult.get().number("value"));
    }

    @Test
    void aCallThatLeavesWhileItsBatchConnectsIsNotSent() {
        Call call = call("c");
        Batch batch = new Batch();
        batch.add(call);
        assertNull(batch.leave(call));
        assertEquals(Json.of("calls", List.of()).size(), batch.request.body.get().length);
        assertFalse(call.isUncertain());
    }

    @Test
    void aBatchEndsOnceAllOfItsCallsHaveGivenUp() {
        Batch batch = new Batch();
        batch.add(first);
        batch.add(second);
        batch.request.body.get();
        batch.leave(first);
        assertFalse(batch.request.isCancelled());
        batch.leave(second);
        assertTrue(batch.request.isCancelled());
    }

    @Test
    void aBatchIsHedgedAsAWhole() throws Exception {
        MockCluster.hedgeAfter(Duration.ofMillis(50), client);
        sendBatch();
        arrived.acquire();
        // A hedge that has overtaken the first attempt may take a response, and be dropped.
        while (!firstResult.isDone()) {
            respond(SEVEN, SEVEN);
            Thread.sleep(10);
        }
        List<MockServer.Request> sent = server.requestsTo("/v1/counter/batch");
        assertEquals(sent.get(0).body().toString(), sent.get(1).body().toString());
        assertEquals(7, firstResult.get().number("value"));
    }

    @Test
    void aBacklogThatIsBeingServedPostponesTheDeadline() throws Exception {
        Transport transport = client.shards("g").context.transport;
        Call call = transport.newCall("/v1/counter", new Json());
        long deadline = call.deadline;
        enqueue(() -> transport.run(call));
        sendBatch();
        assertTrue(call.deadline > deadline);
    }
}
