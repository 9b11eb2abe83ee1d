package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

class ExpiringKeyTest {
    @Test
    void aCreationInDoubtIsUndoneAfterTheOutage() throws Exception {
        AtomicBoolean healed = new AtomicBoolean();
        CountDownLatch revoked = new CountDownLatch(1);
        try (MockServer server = new MockServer(request -> {
                    if (request.path().endsWith("close") && healed.get()) {
                        revoked.countDown();
                    } else if (request.path().matches(".*(txn|close)")) {
                        return null;
                    }
                    return response(200, "{'session':'1'}");
                });
                Client client = clientOf(server).timeout(Duration.ofSeconds(3)).build()) {
            assertThrows(OutcomeUnknownException.class, () -> client.kv().putIfAbsent("k", "v", Duration.ofHours(1)));
            int earlier = server.requests.size();
            while (server.requests.size() < earlier + 2) {
                Thread.sleep(10);
            }
            healed.set(true);
            revoked.await();
        }
    }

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
