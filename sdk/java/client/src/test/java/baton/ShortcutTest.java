package baton;

import static baton.MockCluster.OK;
import static baton.MockCluster.SILENCE;
import static baton.MockCluster.transportOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class ShortcutTest {
    private MockCluster follower;
    private MockCluster leader;
    private Client client;
    private Route initial;

    @BeforeEach
    void start() throws IOException {
        follower = new MockCluster(3_600_000);
        leader = new MockCluster(3_600_000);
        client = MockCluster.patient(MockServer.clientOf(follower.server, leader.server)
                .timeout(Duration.ofHours(1))
                .build());
        initial = transportOf(client).routes.current();
        hint("not a URL,https://unknown.invalid:2379,http://" + leader.server.address());
    }

    @AfterEach
    void stop() throws IOException {
        client.close();
        follower.close();
        leader.close();
    }

    private void hint(String urls) {
        follower.respond("counter", OK.replaceFirst("\r\n", "\r\nBaton-Leader: " + urls + "\r\n"));
    }

    private static List<MockServer.Request> counts(MockCluster member) {
        return member.server.requestsTo("/v1/counter");
    }

    private void countUntil(MockCluster member) {
        for (int before = counts(member).size(); counts(member).size() == before; ) {
            client.counter("c").add(1);
        }
    }

    @Test
    void onlyShortCallsGoToTheLeader() throws Exception {
        while (leader.ids("acquire").isEmpty() || leader.ids("release").isEmpty()) {
            countUntil(leader);
            client.lock("a").run(hold -> client.kv().get("k"));
        }
        assertEquals(
                Set.of("/v1/counter", "/v1/session/acquire", "/v1/session/release"),
                leader.server.requests.stream().map(MockServer.Request::path).collect(Collectors.toSet()));
        assertSame(initial, transportOf(client).routes.current());
    }

    @Test
    void aHintAtAnEndpointThatIsNotConfiguredIsIgnored() throws IOException {
        try (MockCluster other = new MockCluster(3_600_000)) {
            hint("http://" + other.server.address());
            countUntil(follower);
            countUntil(follower);
            assertEquals(List.of(), other.server.requests);
        }
    }

    @Test
    void aHintExpires() throws InterruptedException {
        countUntil(leader);
        for (int before = counts(follower).size(); counts(follower).size() == before; Thread.sleep(50)) {
            client.counter("c").add(1);
        }
    }

    static Stream<String> failures() {
        return Stream.of(response(502, "<html>"), error("OVERLOADED"), error("UNAUTHENTICATED"), null);
    }

    @ParameterizedTest
    @MethodSource("failures")
    void aFailureAtTheLeaderIsRetriedAtTheClientsMember(String failure) {
        leader.respond("counter", failure);
        countUntil(leader);
        String header = "grpc-metadata-baton-request-id";
        assertEquals(
                counts(leader).getFirst().headers().get(header),
                counts(follower).getLast().headers().get(header));
        client.counter("c").add(1);
        assertEquals(1, counts(leader).size());
        assertSame(initial, transportOf(client).routes.current());
    }

    @Test
    void aCallLeavesAHungLeader() {
        leader.respond("counter", SILENCE);
        countUntil(follower);
        MockCluster.hedgeAfter(Duration.ofMillis(500), client).counter("c").add(1);
        assertSame(initial, transportOf(client).routes.current());
    }

    @Test
    void aRefusalOfTheLeaderIsFinal() throws Exception {
        leader.respond("session/acquire", error("BUSY"));
        follower.respond("session/acquire", error("BUSY"));
        while (leader.ids("acquire").size() < 2) {
            countUntil(leader);
            assertTrue(client.lock("a").tryAcquire().isEmpty());
        }
    }
}
