package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class OutboxTest {
    private static final String OK = response(200, "{}");

    /** The requests that carry an outcome. */
    private final BlockingQueue<MockServer.Request> outcomes = new LinkedBlockingQueue<>();
    /** The responses to the claims that carry acknowledgements. */
    private final BlockingQueue<String> responses = new LinkedBlockingQueue<>();

    private final Semaphore longPolls = new Semaphore(0);
    private final AtomicBoolean claimed = new AtomicBoolean();
    private MockServer server;
    private Client client;

    private static String job(String id) {
        return response(200, "{'jobs':[{'id':'" + id + "','fencing_token':'" + id + "'}]}");
    }

    @BeforeEach
    void start() throws IOException {
        server = new MockServer(request -> switch (request.path()) {
            case "/v1/session/open" -> response(200, "{'session':'1','ttl_ms':600000,'safe_ms':600000}");
            case "/v1/session/watch" -> MockServer.stream("{}");
            case "/v1/queue/next" -> next(request);
            default -> {
                outcomes.add(request);
                yield OK;
            }
        });
        client = clientOf(server).build();
    }

    private String next(MockServer.Request request) {
        if (request.body().has("acknowledge")) {
            outcomes.add(request);
            return Threads.uninterruptibly(responses::take);
        } else if (request.body().number("wait_ms") == 0 || request.body().flag("abandon")) {
            return OK;
        } else if (!claimed.getAndSet(true)) {
            return job("1");
        }
        longPolls.release();
        return "";
    }

    @AfterEach
    void close() throws IOException {
        client.close();
        server.close();
    }

    private void expect(String... calls) throws InterruptedException {
        for (String call : calls) {
            assertEquals("/v1/queue/" + call, outcomes.take().path());
        }
    }

    @Test
    void aBusyWorkerAcknowledgesWithItsNextClaim() throws Exception {
        responses.addAll(List.of(job("2"), OK));
        client.queue("q").work(1, job -> {});
        expect("next", "next");
    }

    static Stream<String> refusals() {
        return Stream.of(response(200, "{'lost':['1']}"), error("OVERLOADED"), error("PERMISSION_DENIED"));
    }

    @ParameterizedTest
    @MethodSource("refusals")
    void aRefusedAcknowledgementIsSentSeparately(String refusal) throws Exception {
        responses.add(refusal);
        client.queue("q").work(1, job -> {});
        expect("next", "acknowledge");
    }

    @Test
    void aClaimWithAnUnknownOutcomeIsRepeated() throws Exception {
        responses.addAll(List.of(error("OUTCOME_UNKNOWN"), OK));
        client.queue("q").work(1, job -> {});
        assertEquals(outcomes.take().headers(), outcomes.take().headers());
    }

    @Test
    void anAcknowledgementDoesNotWaitForALongPoll() throws Exception {
        client.queue("q").work(2, job -> longPolls.acquire());
        expect("acknowledge");
    }

    @Test
    void aJobThatArrivesAfterAStopIsReturned() throws Exception {
        Worker worker = client.queue("q").work(1, job -> {});
        expect("next");
        worker.stop();
        responses.add(job("2"));
        expect("return");
    }
}
