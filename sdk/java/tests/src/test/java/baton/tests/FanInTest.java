package baton.tests;

import static baton.tests.Support.LONG;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import baton.BatchOutcome;
import baton.Client;
import baton.InvalidException;
import baton.JobFilter;
import baton.JobInfo;
import baton.JobQueue;
import baton.JobState;
import baton.NewJob;
import baton.QueuePolicy;
import baton.Worker;
import baton.junit.BatonExtension;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class FanInTest {
    private static List<NewJob> jobs(String... payloads) {
        return Stream.of(payloads).map(NewJob::of).toList();
    }

    private static List<String> payloads(Stream<JobInfo> jobs) {
        return jobs.map(job -> job.payload().text()).toList();
    }

    private static void expectRuns(JobQueue queue, String... expected) throws InterruptedException {
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        queue.work(1, job -> seen.add(job.text()));
        for (String payload : expected) {
            assertEquals(payload, seen.take());
        }
    }

    /** Runs a handler for one job, and returns the job's output. */
    private static String runOnce(JobQueue queue, Worker.Handler handler) throws InterruptedException {
        queue.setPolicy(new QueuePolicy().completedRetention(LONG).attempts(1));
        queue.work(1, handler);
        return queue.await(queue.push("x").id(), LONG)
                .map(output -> output.text())
                .orElse("");
    }

    @Test
    void theWaitingJobsRunAfterTheParts(Client client) throws Exception {
        JobQueue queue = client.queue("ordered");
        queue.pushBatch(jobs("a", "b"), List.of(NewJob.of("x").priority(0), NewJob.of("y")));
        expectRuns(queue, "a", "b", "x", "y");
    }

    @Test
    void aBatchWithoutPartsRunsItsWaitingJobs(Client client) throws Exception {
        JobQueue queue = client.queue("empty");
        queue.pushBatch(List.of(), jobs("x", "y"));
        expectRuns(queue, "x", "y");
    }

    @Test
    void theResultNamesEachJob(Client client) {
        JobQueue queue = client.queue("named");
        JobQueue.PushedBatch batch = queue.pushBatch(jobs("a", "b"), jobs("x"));
        assertEquals(List.of("a", "b"), payloads(batch.parts().stream().map(each -> queue.job(each.id()))));
        assertEquals(List.of("x"), payloads(batch.then().stream().map(each -> queue.job(each.id()))));
    }

    @Test
    void aBatchAboveTheRequestLimitWaitsForEveryPart(Client client) {
        JobQueue queue = client.queue("large");
        JobQueue.PushedBatch batch = queue.pushBatch(Collections.nCopies(30, NewJob.of(new byte[100_000])), jobs("x"));
        assertEquals(
                List.of(new JobQueue.JobSetInfo(
                        batch.set(), 30, 0, batch.then().get(0).id())),
                queue.sets());
    }

    @Test
    void aRepeatedBatchWithKeysAddsNothing(Client client) {
        JobQueue queue = client.queue("repeated");
        for (int i = 0; i < 2; i++) {
            queue.pushBatch(
                    List.of(NewJob.of("a").key("files/a")),
                    List.of(NewJob.of("x").key("imports/7")));
        }
        assertEquals(new JobQueue.Stats(1, 0, 0, 1, 0, 0), queue.stats());
    }

    @Test
    void aRepeatedBatchRerunsNothingWithinUniqueFor(Client client) throws Exception {
        JobQueue queue = client.queue("unique");
        queue.setPolicy(new QueuePolicy().uniqueFor(Duration.ofHours(1)));
        List<NewJob> parts = List.of(NewJob.of("a").key("a"));
        List<NewJob> then = List.of(NewJob.of("x").key("x"));
        queue.work(1, job -> {});
        queue.await(queue.pushBatch(parts, then).then().getFirst().id(), LONG);
        JobQueue.PushedBatch again = queue.pushBatch(parts, then);
        assertEquals(
                List.of(true, true),
                List.of(
                        again.parts().getFirst().existed(),
                        again.then().getFirst().existed()));
    }

    @Test
    void aWaitingJobThatAllowsDeadPartsGetsTheOutcome(Client client) throws Exception {
        JobQueue queue = client.queue("tolerant");
        queue.pushBatch(
                List.of(NewJob.of("good"), NewJob.of("bad").attempts(1)),
                List.of(NewJob.of("x").allowDeadParts()));
        BlockingQueue<BatchOutcome> seen = new LinkedBlockingQueue<>();
        queue.work(1, job -> {
            job.batch().ifPresent(seen::add);
            if (job.text().equals("bad")) {
                throw new IllegalStateException("bad");
            }
        });
        assertEquals(new BatchOutcome(2, 1, 1), seen.take());
    }

    @Test
    void theStatusOfAWaitingJobHasTheProgressOfItsParts(Client client) {
        JobQueue queue = client.queue("progress");
        JobQueue.PushedBatch batch = queue.pushBatch(jobs("a", "b"), jobs("x"));
        queue.cancel(List.of(batch.parts().getFirst().id()));
        assertEquals(
                Optional.of(new BatchOutcome(2, 1, 0)),
                queue.job(batch.then().getFirst().id()).batch());
    }

    @Test
    void aListingSelectsOneBatchOrOneOfItsTenants(Client client) {
        JobQueue queue = client.queue("listed");
        List<NewJob> parts = List.of(NewJob.of("a"), NewJob.of("b").tenant("t"));
        String set = queue.pushBatch(parts, jobs("x")).set();
        queue.pushBatch(parts, jobs("y"));
        assertEquals(List.of("x"), payloads(queue.jobs(JobState.BLOCKED, JobFilter.ofSet(set))));
        assertEquals(List.of("b"), payloads(queue.jobs(JobState.AVAILABLE, JobFilter.ofTenantAndSet("t", set))));
    }

    @Test
    void aPurgeAbandonsOneBatch(Client client) throws Exception {
        JobQueue queue = client.queue("abandoned");
        String set = queue.pushBatch(jobs("a"), jobs("x")).set();
        queue.pushBatch(jobs("b"), jobs("y"));
        assertEquals(2, queue.purge(JobFilter.ofSet(set)));
        expectRuns(queue, "b", "y");
    }

    @Test
    void aHandlerPushesABatchAndLearnsItsSet(Client client) throws Exception {
        String set =
                runOnce(client.queue("split"), job -> job.setOutput(job.thenPushBatch("parts", jobs("a"), jobs("x"))));
        assertEquals(List.of("x"), payloads(client.queue("parts").jobs(JobState.BLOCKED, JobFilter.ofSet(set))));
    }

    @Test
    void aHandlerPushesABatchWithoutParts(Client client) throws Exception {
        runOnce(client.queue("split-nothing"), job -> job.thenPushBatch("no-parts", List.of(), jobs("x")));
        expectRuns(client.queue("no-parts"), "x");
    }

    @Test
    void aRefusedBatchAddsNoFollowUp(Client client) throws Exception {
        List<NewJob> many = Collections.nCopies(1000, NewJob.of("a"));
        List<NewJob> large = jobs("x".repeat(1 << 20));
        runOnce(client.queue("oversized"), job -> {
            assertThrows(InvalidException.class, () -> job.thenPushBatch("next", many, jobs("x")));
            assertThrows(InvalidException.class, () -> job.thenPushBatch("next", jobs("a"), large));
            job.thenPush("next", "instead");
        });
        assertEquals(List.of("instead"), payloads(client.queue("next").jobs(JobState.AVAILABLE)));
    }
}
