package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.time.Duration;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class SpreadingTest {
    /** The numbers of the members at which the session's stream has opened. */
    private final BlockingQueue<Integer> streams = new LinkedBlockingQueue<>();

    private volatile boolean firstIsDown;
    private MockServer first;
    private MockServer second;

    @BeforeEach
    void start() throws IOException {
        second = new MockServer(request -> respond(2, request));
        first = new MockServer(
                "127.0.0.2", second.port(), request -> firstIsDown ? error("UNAVAILABLE") : respond(1, request));
    }

    @AfterEach
    void close() throws IOException {
        first.close();
        second.close();
    }

    private String respond(int member, MockServer.Request request) {
        if (request.path().endsWith("watch")) {
            streams.add(member);
            return MockServer.stream("{}");
        }
        return response(200, "{'session':'1','ttl_ms':3000,'safe_ms':3000,'value':" + member + "}");
    }

    private String endpoints(boolean shareAName) {
        return shareAName ? "members.test:" + first.port() : first.address() + "," + second.address();
    }

    private static void failBack(Client client) {
        client.shards("g").context.transport.routes.failBack();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void clientsSpreadByDefault(boolean shareAName) {
        Set<Long> used = new HashSet<>();
        for (int i = 0; i < 64 && used.size() < 2; i++) {
            try (Client client = Client.builder()
                    .environment(Map.of())
                    .endpoints(endpoints(shareAName))
                    .build()) {
                used.add(client.counter("c").get());
            }
        }
        assertEquals(Set.of(1L, 2L), used);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aClientFailsBackOnlyOnceItsPreferredMemberServes(boolean shareAName) {
        firstIsDown = true;
        try (Client client = clientOf().endpoints(endpoints(shareAName)).build()) {
            client.counter("c").get();
            failBack(client);
            firstIsDown = false;
            assertEquals(2, client.counter("c").get());
            failBack(client);
            assertEquals(1, client.counter("c").get());
        }
    }

    @Test
    void aFailbackMovesTheSessionsStream() throws Exception {
        firstIsDown = true;
        try (Client client =
                clientOf(first, second).sessionGrace(Duration.ofHours(1)).build()) {
            // The stream reopens after a renewal.
            client.shards("g").context.session(Clock.NEVER);
            assertEquals(2, streams.take());
            firstIsDown = false;
            failBack(client);
            // A stream that falls silent reopens where it is.
            int member = streams.take();
            while (member != 1) {
                member = streams.take();
            }
        }
    }
}
