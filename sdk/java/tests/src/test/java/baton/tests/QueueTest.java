package baton.tests;

import static baton.tests.Support.BRIEF;
import static baton.tests.Support.LONG;
import static baton.tests.Support.await;
import static baton.tests.Support.expireSession;
import static baton.tests.Support.post;
import static baton.tests.Support.sleepUntilInterrupted;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.InvalidException;
import baton.JobFailedException;
import baton.JobQueue;
import baton.LostException;
import baton.NewJob;
import baton.QueueFullException;
import baton.QueuePolicy;
import baton.Schedule;
import baton.ScheduleInfo;
import baton.Worker;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.io.IOException;
import java.time.Duration;
import java.time.ZoneOffset;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class QueueTest {
    private static final JobQueue.Stats EMPTY = new JobQueue.Stats(0, 0, 0, 0, 0, 0);

    @Test
    void jobsRunByPriorityAndWriteTheirResults(Client client) throws Exception {
        JobQueue queue = client.queue("ordered");
        queue.pushMany(List.of(NewJob.of("late"), NewJob.of(new byte[] {-1}).priority(1)));
        BlockingQueue<byte[]> seen = new LinkedBlockingQueue<>();
        Worker worker = queue.work(1, job -> {
            job.setResult("results/" + job.id(), job.bytes());
            seen.add(job.bytes());
        });
        assertArrayEquals(new byte[] {-1}, seen.take());
        assertEquals(4, seen.take().length);
        worker.close();
        assertEquals(2, client.kv().list("results/").size());
        await(() -> queue.stats().equals(EMPTY));
    }

    @Test
    void aScheduleKeepsItsSettingsWhileItIsPaused(Client client) {
        JobQueue queue = client.queue("scheduled");
        Schedule nightly = Schedule.cron("0 3 * * *")
                .payload("report")
                .timeZone(ZoneOffset.UTC)
                .priority(0)
                .missed(Schedule.Missed.LAST)
                .overlap(Schedule.Overlap.FORBID);
        queue.setSchedule("nightly", nightly);
        assertTrue(queue.pauseSchedule("nightly").paused());
        ScheduleInfo info = queue.schedules().get(0);
        assertEquals(
                List.of("report", 0, Schedule.Missed.LAST, Schedule.Overlap.FORBID),
                List.of(info.text(), info.priority().orElseThrow(), info.missed(), info.overlap()));
        assertTrue(queue.resumeSchedule("nightly").nextRun().isPresent());
        assertTrue(queue.deleteSchedule("nightly"));
    }

    @Test
    void pushOptionsReachTheQueue(Client client) {
        JobQueue queue = client.queue("options");
        queue.setPolicy(new QueuePolicy().capacity(4));
        queue.push(NewJob.of("a").key("k").delay(LONG));
        assertTrue(queue.push(NewJob.of("b").key("k")).existed());
        queue.pushMany(Collections.nCopies(3, NewJob.of("c").group("g")));
        assertEquals(new JobQueue.Stats(1, 0, 1, 2, 0, 0), queue.stats());
        assertThrows(QueueFullException.class, () -> queue.push("d"));
    }

    @Test
    void aWorkerClaimsNoMoreJobsThanItsConcurrency(Client client) throws Exception {
        JobQueue queue = client.queue("concurrent");
        queue.pushMany(Collections.nCopies(5, NewJob.of("x")));
        CountDownLatch started = new CountDownLatch(3);
        queue.worker().concurrency(3).grace(Duration.ZERO).start(job -> {
            started.countDown();
            sleepUntilInterrupted();
        });
        started.await();
        assertEquals(3, queue.stats().claimed());
    }

    @Test
    void aFailingJobIsRetriedThenDeadAndCanBeRevived(Client client) throws Exception {
        JobQueue queue = client.queue("failing");
        queue.setPolicy(new QueuePolicy()
                .attempts(2)
                .backoff(Duration.ofMillis(1))
                .maxBackoff(LONG)
                .jitterPercent(0)
                .deadRetention(LONG)
                .concurrency(1));
        String id = queue.push("x").id();
        Worker worker = queue.work(1, job -> {
            throw new IOException("boom " + job.attempt());
        });
        await(() -> queue.stats().dead() == 1);
        worker.close();
        assertEquals(
                List.of("java.io.IOException: boom 2"),
                queue.dead().map(JobQueue.DeadJob::lastError).toList());
        assertEquals(1, queue.revive(List.of(id)));
    }

    @Test
    void aHandlerChoosesTheDelayOrAPermanentFailure(Client client) throws Exception {
        JobQueue queue = client.queue("chosen");
        queue.pushMany(List.of(NewJob.of("later"), NewJob.of("never")));
        queue.work(1, job -> {
            throw job.text().equals("later")
                    ? JobFailedException.retryAfter(LONG, "busy")
                    : JobFailedException.permanent("bad");
        });
        await(() -> queue.stats().dead() == 1);
        assertEquals(1, queue.stats().delayed());
        assertEquals("never", queue.dead().findFirst().orElseThrow().text());
        assertEquals(1, queue.reviveAll());
    }

    @Test
    void thePolicysTimeLimitInterruptsAndFailsTheJob(Client client) throws Exception {
        JobQueue queue = client.queue("slow");
        queue.setPolicy(new QueuePolicy().timeLimit(Duration.ofMillis(500)));
        queue.push("x");
        queue.worker().attempts(1).start(job -> sleepUntilInterrupted());
        await(() -> queue.stats().dead() == 1);
        assertTrue(queue.dead().allMatch(job -> job.lastError().contains("time limit")));
    }

    @Test
    void aCancelledJobIsLost(BatonServer server) throws Exception {
        try (Client client = server.clientBuilder().ttl(Duration.ofSeconds(6)).build()) {
            JobQueue queue = client.queue("cancelled");
            queue.push("x");
            CompletableFuture<Throwable> error = new CompletableFuture<>();
            queue.worker().onError(error::complete).start(job -> {
                queue.cancel(List.of(job.id()));
                sleepUntilInterrupted();
            });
            assertEquals(LostException.Code.JOB_REMOVED, ((LostException) error.get()).code());
        }
    }

    @Test
    void refusedResultsFailTheJob(BatonServer server, Client client) throws Exception {
        post(server, "/v1/guard/add", "{'prefix':'guarded/','lock':'guard'}");
        JobQueue queue = client.queue("refused");
        queue.push("x");
        queue.worker().attempts(1).start(job -> job.setResult("guarded/k", "v"));
        await(() -> queue.stats().dead() == 1);
        assertEquals(Optional.empty(), client.kv().get("guarded/k"));
    }

    @Test
    void aStoppingWorkerReturnsUnfinishedJobsWithoutAnAttempt(Client client) throws Exception {
        JobQueue queue = client.queue("stopping");
        queue.push("x");
        BlockingQueue<Integer> attempts = new LinkedBlockingQueue<>();
        for (int i = 0; i < 2; i++) {
            Worker worker = queue.worker().concurrency(2).grace(BRIEF).start(job -> {
                attempts.add(job.attempt());
                sleepUntilInterrupted();
            });
            assertEquals(1, attempts.take());
            worker.close();
        }
    }

    @Test
    void aWorkerSurvivesTheLossOfItsSession(BatonServer server, Client client) throws Exception {
        JobQueue queue = client.queue("expired");
        queue.push("x");
        BlockingQueue<Integer> attempts = new LinkedBlockingQueue<>();
        queue.worker().grace(Duration.ZERO).start(job -> {
            attempts.add(job.attempt());
            sleepUntilInterrupted();
        });
        assertEquals(1, attempts.take());
        expireSession(server, "/v1/queue/jobs", "{'queue':'expired','state':'CLAIMED'}");
        assertEquals(2, attempts.take());
    }

    @Test
    void aWorkerOfAnInvalidQueueStopsWithTheError(Client client) {
        Worker worker = client.queue("a/b").work(1, job -> {});
        assertInstanceOf(
                InvalidException.class,
                assertThrows(ExecutionException.class, worker::await).getCause());
    }

    @Test
    void aHandlerThatClosesItsClientLetsAllRunningJobsFinish(Client client, Client other) throws Exception {
        client.queue("closing").pushMany(List.of(NewJob.of("slow"), NewJob.of("close")));
        CountDownLatch started = new CountDownLatch(2);
        CountDownLatch closed = new CountDownLatch(1);
        client.queue("closing").work(2, job -> {
            started.countDown();
            started.await();
            if (job.text().equals("close")) {
                client.close();
                closed.countDown();
            }
            closed.await();
        });
        closed.await();
        client.close();
        assertEquals(EMPTY, other.queue("closing").stats());
    }

    @Test
    void resultsThatAreTooLargeFailTheJob(Client client) throws Exception {
        JobQueue queue = client.queue("large");
        queue.push("x");
        queue.worker().attempts(1).start(job -> job.setResult("k", new byte[12 << 20]));
        await(() -> queue.stats().dead() == 1);
        assertTrue(queue.dead().allMatch(job -> job.lastError().contains("exceeds the limit")));
    }
}
