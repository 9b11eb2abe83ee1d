package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class JobQueueTest {
    private static final List<NewJob> PLAIN = List.of(NewJob.of("x"));

    private static MockServer olderCluster() throws IOException {
        return new MockServer(request -> response(200, "{'features':['job-options','job-relations']}"));
    }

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
    void batchesAndFiltersNeverReachAnOlderCluster() throws Exception {
        try (MockServer server = olderCluster();
                Client client = clientOf(server).build()) {
            JobQueue queue = client.queue("q");
            assertThrows(UnsupportedException.class, () -> queue.pushBatch(PLAIN, PLAIN));
            assertThrows(UnsupportedException.class, () -> queue.purge(JobFilter.ofSet("s")));
            assertThrows(UnsupportedException.class, () -> queue.jobs(JobState.DEAD, JobFilter.ofTenant("t")));
            assertTrue(
                    server.requests.stream().noneMatch(request -> request.path().startsWith("/v1/queue/")));
        }
    }

    @Test
    void anUnforcedReviveOmitsTheField() throws Exception {
        try (MockServer server = olderCluster();
                Client client = clientOf(server).build()) {
            client.queue("q").revive(List.of("a"));
            assertFalse(server.requestsTo("/v1/queue/revive").get(0).body().has("force"));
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
