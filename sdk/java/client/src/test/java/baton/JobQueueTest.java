package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class JobQueueTest {
    private static final List<NewJob> PLAIN = List.of(NewJob.of("x"));

    private static List<NewJob> keyed(String... keys) {
        return Arrays.stream(keys).map(NewJob.of("x")::key).toList();
    }

    @Test
    void aSetIsNamedAfterTheFirstKeyOfTheWaitingJobs() {
        assertEquals("x", JobBatch.of(keyed("a"), keyed("", "x", "y")).set());
    }

    @Test
    void batchesWithTheSamePartsAndNoWaitingKeyGetDifferentSets() {
        List<NewJob> parts = keyed("a", "b");
        assertNotEquals(
                JobBatch.of(parts, PLAIN).set(), JobBatch.of(parts, PLAIN).set());
    }

    @Test
    void aBatchNeedsAWaitingJob() {
        assertThrows(InvalidException.class, () -> JobBatch.of(PLAIN, List.of()));
    }

    @Test
    void aJobOfABatchMustNotNameASet() {
        assertThrows(
                InvalidException.class, () -> JobBatch.of(List.of(NewJob.of("x").partOf("s")), PLAIN));
        assertThrows(
                InvalidException.class,
                () -> JobBatch.of(PLAIN, List.of(NewJob.of("x").after("s"))));
    }

    @Test
    void aFilterNeedsAName() {
        for (String name : Arrays.asList("", null)) {
            assertThrows(InvalidException.class, () -> JobFilter.ofTenant(name));
            assertThrows(InvalidException.class, () -> JobFilter.ofSet(name));
            assertThrows(InvalidException.class, () -> JobFilter.ofTenantAndSet(name, "s"));
            assertThrows(InvalidException.class, () -> JobFilter.ofTenantAndSet("t", name));
        }
    }

    @Test
    void aReviveMayOutlastTheClientsTimeout() throws Exception {
        String revived = response(200, "{'revived':3}");
        try (MockServer server = new MockServer(request -> new CompletableFuture<String>()
                        .completeOnTimeout(revived, 500, TimeUnit.MILLISECONDS)
                        .join());
                Client client = clientOf(server).timeout(Duration.ofMillis(100)).build()) {
            assertEquals(3, client.queue("q").reviveAll());
        }
    }
}
