package baton.tests;

import static baton.tests.Support.BRIEF;
import static baton.tests.Support.LONG;
import static baton.tests.Support.await;
import static baton.tests.Support.post;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.Content;
import baton.JobDeadException;
import baton.JobQueue;
import baton.NewJob;
import baton.QueueFullException;
import baton.QueuePolicy;
import baton.Schedule;
import baton.ScheduleInfo;
import baton.Worker;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class WorkerTest {
    /** A program whose handler ignores interrupts. */
    static final class StubbornProgram {
        private StubbornProgram() {}

        public static void main(String[] args) throws InterruptedException, ExecutionException {
            Worker.Builder worker = Client.create(args[0]).queue("signalled").worker();
            worker.grace(Duration.ZERO)
                    .stopOnSignals()
                    .start(job -> {
                        System.out.println("running");
                        new CompletableFuture<Void>().join();
                    })
                    .await();
        }
    }

    @Test
    void aHungJobFailsAtItsTimeLimitWithTheHandlersStack(BatonServer server, Client client) throws Exception {
        JobQueue queue = client.queue("hung");
        queue.push("x");
        CompletableFuture<Void> hang = new CompletableFuture<>();
        queue.worker().attempts(1).timeLimit(BRIEF).start(job -> hang.join());
        await(() -> queue.stats().dead() == 1);
        hang.complete(null);
        String dead = post(server, "/v1/queue/jobs", "{'queue':'hung','state':'DEAD'}");
        assertTrue(dead.contains("time limit of 200 ms") && dead.contains("WorkerTest"), dead);
    }

    @Test
    void sigtermReturnsAnUnfinishedJobWithoutAnAttempt(BatonServer server, Client client) throws Exception {
        JobQueue queue = client.queue("signalled");
        queue.push("x");
        Process program = Support.java(StubbornProgram.class, server.url()).start();
        try {
            assertEquals("running", program.inputReader().readLine());
            program.toHandle().destroy();
            program.waitFor();
        } finally {
            program.destroyForcibly();
        }
        CompletableFuture<Integer> attempt = new CompletableFuture<>();
        queue.work(1, job -> attempt.complete(job.attempt()));
        assertEquals(1, attempt.get());
    }

    @Test
    void theCapacityAdmitsOrRefusesASplitBulkPushAsAWhole(Client client) {
        JobQueue queue = client.queue("bulk");
        queue.setPolicy(new QueuePolicy().capacity(7));
        List<NewJob> jobs =
                Collections.nCopies(5, NewJob.of("x".repeat(480_000)).delay(LONG));
        assertEquals(5, queue.pushMany(jobs).size());
        assertThrows(QueueFullException.class, () -> queue.pushMany(jobs));
        assertEquals(5, queue.stats().delayed());
    }

    @Test
    void aJobHasTheLimitOnAttemptsThatApplies(Client client) throws Exception {
        QueuePolicy none = new QueuePolicy();
        assertEquals(
                List.of(25, 0, 2),
                List.of(
                        limitOf(client.queue("default"), none),
                        limitOf(client.queue("unlimited"), none.attempts(0)),
                        limitOf(client.queue("limited"), none.attempts(2))));
    }

    private static int limitOf(JobQueue queue, QueuePolicy policy) throws Exception {
        CompletableFuture<Integer> limit = new CompletableFuture<>();
        queue.replacePolicy(policy);
        queue.push("x");
        queue.work(1, job -> limit.complete(job.maxAttempts()));
        return limit.get();
    }

    @Test
    void decodingDropsAByteOrderMark(Client client) {
        JobQueue queue = client.queue("marked");
        Content payload = queue.job(queue.push("\uFEFF1").id()).payload();
        assertEquals(List.of("1", 1, 4), List.of(payload.text(), payload.json(int.class), payload.bytes().length));
    }

    @Test
    void invalidUtf8DeadLettersItsJob(Client client) {
        JobQueue queue = client.queue("garbled");
        String id = queue.push(NewJob.of(new byte[] {'"', (byte) 0xeb, '"'})).id();
        queue.work(1, job -> job.json(String.class));
        assertTrue(assertThrows(JobDeadException.class, () -> queue.await(id, LONG))
                .getMessage()
                .contains("UTF-8"));
    }

    @Test
    void runNowEndsTheDelayOfOnlyTheGivenJobs(Client client) {
        JobQueue queue = client.queue("promoted");
        String id = queue.pushMany(Collections.nCopies(2, NewJob.of("x").delay(Duration.ofHours(1))))
                .getFirst()
                .id();
        assertEquals(1, queue.runNow(List.of(id)));
        assertEquals(new JobQueue.Stats(1, 0, 1, 0, 0, 0), queue.stats());
    }

    @Test
    void aScheduleRunsItsLastMissedTickByDefault(Client client) {
        assertEquals(
                Schedule.Missed.LAST,
                client.queue("missed")
                        .setSchedule("s", Schedule.cron("@yearly"))
                        .missed());
    }

    @Test
    void aScheduleKeepsTheOptionsOfItsJobs(Client client) {
        Schedule schedule = Schedule.cron("@yearly")
                .missed(Schedule.Missed.SKIP)
                .tenant("t")
                .key("k")
                .attempts(3);
        ScheduleInfo stored = client.queue("options").setSchedule("s", schedule);
        assertEquals(
                List.of(Schedule.Missed.SKIP, "t", "k", 3),
                List.of(
                        stored.missed(),
                        stored.tenant(),
                        stored.key(),
                        stored.attempts().orElseThrow()));
    }
}
