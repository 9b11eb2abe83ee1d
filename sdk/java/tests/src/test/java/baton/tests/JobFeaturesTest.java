package baton.tests;

import static baton.tests.Support.LONG;
import static baton.tests.Support.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.BusyException;
import baton.Client;
import baton.InvalidException;
import baton.JobDeadException;
import baton.JobFilter;
import baton.JobInfo;
import baton.JobPostponedException;
import baton.JobQueue;
import baton.JobState;
import baton.NewJob;
import baton.NotFoundException;
import baton.QueuePolicy;
import baton.Worker;
import baton.junit.BatonExtension;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class JobFeaturesTest {
    private record Report(String month, int pages) {}

    private static JobQueue retaining(Client client, String name) {
        JobQueue queue = client.queue(name);
        queue.setPolicy(new QueuePolicy().completedRetention(LONG).backoff(Duration.ofMillis(1)));
        return queue;
    }

    @Test
    void aProducerSeesTheProgressAndThenTheOutput(Client client) throws Exception {
        JobQueue queue = retaining(client, "reports");
        String id = queue.push(NewJob.json(new Report("May", 0))).id();
        CompletableFuture<Void> finish = new CompletableFuture<>();
        queue.work(1, job -> {
            job.reportProgress(150, "rendering");
            finish.get();
            job.setJsonOutput(new Report(job.json(Report.class).month(), 3));
        });
        await(() -> queue.job(id).progress().equals(Optional.of(new JobInfo.Progress(100, "rendering"))));
        finish.complete(null);
        assertEquals(new Report("May", 3), queue.await(id, LONG).orElseThrow().json(Report.class));
    }

    @Test
    void onlyAPayloadThatIsNotJsonIsDeadLetteredAtOnce(Client client) throws Exception {
        JobQueue queue = client.queue("undecodable");
        queue.setPolicy(new QueuePolicy().attempts(2).backoff(Duration.ofMillis(1)));
        String newer = queue.push("[1]").id();
        String malformed = queue.push("{").id();
        queue.work(1, job -> job.json(Report.class));
        await(() -> queue.stats().dead() == 2);
        assertEquals(2, queue.job(newer).attempt());
        assertEquals(1, queue.job(malformed).attempt());
    }

    @Test
    void aWaitTellsATimeoutFromAMissingJob(Client client) {
        JobQueue queue = client.queue("unattended");
        String id = queue.push("x").id();
        assertThrows(BusyException.class, () -> queue.await(id, Duration.ofMillis(10)));
        queue.purge();
        NotFoundException error = assertThrows(NotFoundException.class, () -> queue.await(id, LONG));
        assertTrue(error.getMessage().contains("completedRetention"));
    }

    @Test
    void aJobsOwnAttemptsOverrideTheWorkers(Client client) {
        JobQueue queue = retaining(client, "attempts");
        String id = queue.push(NewJob.of("x").attempts(2)).id();
        queue.worker().attempts(1).start(job -> {
            throw new IOException("Boom");
        });
        assertEquals(
                2,
                assertThrows(JobDeadException.class, () -> queue.await(id, LONG))
                        .job()
                        .failures()
                        .size());
        assertEquals(
                List.of(id), queue.jobs(JobState.DEAD, "boom").map(JobInfo::id).toList());
    }

    @Test
    void onlyTheAcknowledgedAttemptPushesItsFollowUps(Client client) throws Exception {
        JobQueue queue = retaining(client, "parent");
        String id = queue.push(NewJob.of("x").header("traceparent", "t").header("own", "o"))
                .id();
        queue.work(1, job -> {
            job.thenPush("child", "attempt " + job.attempt());
            if (job.attempt() == 1) {
                throw new IOException();
            }
        });
        queue.await(id, LONG);
        List<JobInfo> children = client.queue("child").jobs(JobState.AVAILABLE).toList();
        assertEquals(
                List.of(new JobInfo.Ref("child", children.get(0).id())),
                queue.job(id).followUps());
        assertEquals(
                List.of("attempt 2"),
                children.stream().map(child -> child.payload().text()).toList());
        assertEquals(Map.of("traceparent", "t"), children.get(0).headers());
    }

    @Test
    void aRefusedFollowUpFailsTheJob(Client client) {
        JobQueue queue = client.queue("refused");
        String id = queue.push("x").id();
        queue.worker().attempts(1).start(job -> job.thenPush("bad/name", "y"));
        assertTrue(assertThrows(JobDeadException.class, () -> queue.await(id, LONG))
                .getMessage()
                .contains("InvalidException"));
    }

    @Test
    void anOversizedEffectFailsInItsOwnCall(Client client) throws Exception {
        JobQueue queue = retaining(client, "oversized");
        String id = queue.push("x").id();
        queue.worker().attempts(1).start(job -> {
            assertThrows(InvalidException.class, () -> job.setOutput(new byte[(64 << 10) + 1]));
            assertThrows(InvalidException.class, () -> job.thenPush("next", "x".repeat(1 << 20)));
        });
        assertEquals(Optional.empty(), queue.await(id, LONG));
    }

    @Test
    void postponingUsesNoAttempt(Client client) throws Exception {
        JobQueue queue = client.queue("postponed");
        String id = queue.push(NewJob.of("x").attempts(1)).id();
        queue.work(1, job -> {
            throw new JobPostponedException(LONG);
        });
        await(() -> queue.job(id).state() == JobState.DELAYED);
        assertEquals(0, queue.job(id).attempt());
    }

    @Test
    void aDuplicateReplacesTheWaitingJob(Client client) {
        JobQueue queue = client.queue("replaced");
        Instant start = Instant.now().plus(LONG);
        List<String> ids = List.of("old", "new").stream()
                .map(text -> queue.push(NewJob.of(text).key("k").startAt(start).onDuplicate(NewJob.OnDuplicate.REPLACE))
                        .id())
                .toList();
        JobInfo job = queue.job(ids.get(0));
        assertEquals(List.of("new", JobState.DELAYED), List.of(job.payload().text(), job.state()));
    }

    @Test
    void oneWorkerServesSeveralQueuesThroughItsMiddleware(Client client) throws Exception {
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        client.worker()
                .queue("own", 3, job -> seen.add("own handler"))
                .queue("shared", 1)
                .middleware((job, next) -> {
                    seen.add(job.queue());
                    next.handle(job);
                })
                .start(job -> seen.add("shared handler"));
        client.queue("own").push("x");
        client.queue("shared").push("x");
        assertEquals(
                Set.of(List.of("own", "own handler"), List.of("shared", "shared handler")),
                Set.of(List.of(seen.take(), seen.take()), List.of(seen.take(), seen.take())));
    }

    @Test
    void aQueueShowsItsTenantsAndSets(Client client) {
        JobQueue queue = client.queue("tenants");
        queue.setPolicy(new QueuePolicy().tenantConcurrency(2));
        queue.push(NewJob.of("part").tenant("t").partOf("s"));
        String id = queue.push(NewJob.of("whole").after("s")).id();
        assertEquals(2, queue.info().policy().tenantConcurrency().orElseThrow());
        assertEquals(List.of(new JobQueue.TenantInfo("t", 1, 0)), queue.tenants());
        assertEquals(List.of(new JobQueue.JobSetInfo("s", 1, 0, id)), queue.sets());
    }

    @Test
    void listedAndClaimedJobsHaveTheirRelations(Client client) throws Exception {
        JobQueue queue = client.queue("related");
        queue.push(NewJob.of("part").tenant("t").partOf("s"));
        queue.push(NewJob.of("whole").after("s"));
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        queue.work(1, job -> {
            JobInfo info = queue.job(job.id());
            seen.add(String.join(",", job.tenant(), job.partOf(), job.after()));
            seen.add(String.join(",", info.tenant(), info.partOf(), info.after()));
            if (job.text().equals("part")) {
                job.thenPush(job.queue(), NewJob.of("more").tenant("u").partOf(job.partOf()));
            }
        });
        for (String expected : List.of("t,s,", "u,s,", ",,s")) {
            assertEquals(List.of(expected, expected), List.of(seen.take(), seen.take()));
        }
    }

    @Test
    void aPushSupersedesTheDeadJobWithItsKey(Client client) {
        JobQueue queue = client.queue("superseded");
        String id = queue.push(NewJob.of("old").key("k").attempts(1)).id();
        queue.work(1, job -> {
            throw new IOException();
        });
        assertThrows(JobDeadException.class, () -> queue.await(id, LONG));
        queue.push(NewJob.of("new").key("k"));
        assertTrue(queue.job(id).superseded());
    }

    @Test
    void onlyAForcedReviveRequeuesASupersededJob(Client client) {
        JobQueue queue = client.queue("forced");
        String id = queue.push(NewJob.of("old").key("k").attempts(1)).id();
        Worker worker = queue.work(1, job -> {
            throw new IOException();
        });
        assertThrows(JobDeadException.class, () -> queue.await(id, LONG));
        worker.close();
        // The newer job must be gone, because a key in use blocks even a forced revive.
        queue.cancel(List.of(queue.push(NewJob.of("new").key("k")).id()));
        assertEquals(List.of(0, 1), List.of(queue.revive(List.of(id)), queue.revive(List.of(id), true)));
    }

    @Test
    void aPurgeOfATenantSparesTheOthers(Client client) {
        JobQueue queue = client.queue("filtered");
        queue.pushMany(List.of(NewJob.of("x").tenant("a"), NewJob.of("x").tenant("b")));
        queue.purge(JobFilter.ofTenant("a"));
        assertEquals(
                List.of("b"),
                queue.jobs(JobState.AVAILABLE).map(JobInfo::tenant).toList());
    }

    /** Runs a job with more follow-ups than {@code target} has room for, and returns its queue. */
    private static JobQueue overfill(Client client, String target) throws InterruptedException {
        client.queue(target).setPolicy(new QueuePolicy().capacity(1));
        JobQueue source = retaining(client, target + "-source");
        source.work(1, job -> List.of("x", "y").forEach(payload -> job.thenPush(target, payload)));
        source.await(source.push("x").id(), LONG);
        return source;
    }

    @Test
    void aFollowUpExceedsTheCapacity(Client client) throws Exception {
        overfill(client, "full");
        assertEquals(2, client.queue("full").stats().available());
    }

    @Test
    void infoNamesTheOverfilledQueueUntilItHasRoom(Client client) throws Exception {
        JobQueue source = overfill(client, "overfilled");
        await(() -> source.heldBackBy().equals("overfilled"));
        client.queue("overfilled").purge();
        await(() -> source.heldBackBy().isEmpty());
    }

    @Test
    void infoReflectsThePolicyAndThePause(Client client) {
        JobQueue queue = retaining(client, "managed");
        queue.replacePolicy(new QueuePolicy().rateLimit(5, LONG));
        queue.pause();
        JobQueue.Info info = queue.info();
        assertEquals(
                List.of(true, Optional.of(LONG), Optional.empty()),
                List.of(info.paused(), info.policy().ratePeriod(), info.policy().completedRetention()));
        queue.resume();
        assertFalse(queue.info().paused());
    }
}
