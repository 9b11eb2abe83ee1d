package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import org.junit.jupiter.api.Test;

class ExpiringKeyTest {
    @Test
    void aWriteWhoseTtlHasPassedIsRetriedOnceWithANewLease() throws Exception {
        try (MockServer server = new MockServer(request -> request.path().equals("/v3/kv/txn")
                        ? error("SESSION_EXPIRED")
                        : response(200, "{'session':'1'}"));
                Client client = clientOf(server).build()) {
            assertThrows(UnavailableException.class, () -> client.kv().put("k", "v", Duration.ofSeconds(1)));
            assertEquals(2, server.requestsTo("/v1/session/open").size());
        }
    }
}
