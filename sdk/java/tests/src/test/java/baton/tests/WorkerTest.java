package baton.tests;

import static baton.tests.Support.BRIEF;
import static baton.tests.Support.LONG;
import static baton.tests.Support.await;
import static baton.tests.Support.post;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.JobQueue;
import baton.NewJob;
import baton.PartlyPushedException;
import baton.QueueFullException;
import baton.QueuePolicy;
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
    void aBulkPushIsSplitAndReportsThePartsThatWerePushed(Client client) {
        JobQueue queue = client.queue("bulk");
        queue.setPolicy(new QueuePolicy().capacity(7));
        List<NewJob> jobs =
                Collections.nCopies(5, NewJob.of("x".repeat(480_000)).delay(LONG));
        assertEquals(5, queue.pushMany(jobs).size());
        PartlyPushedException error = assertThrows(PartlyPushedException.class, () -> queue.pushMany(jobs));
        assertEquals(List.of(2, 0), List.of(error.pushed().size(), error.uncertain()));
        assertInstanceOf(QueueFullException.class, error.getCause());
    }
}
