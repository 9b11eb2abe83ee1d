package baton.tests;

import static baton.tests.Support.LONG;
import static baton.tests.Support.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.BusyException;
import baton.Client;
import baton.Job;
import baton.JobQueue;
import baton.NewJob;
import baton.Worker;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.lang.reflect.Field;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class HungHandlerTest {
    private static final NewJob HANG =
            NewJob.of("hang").timeLimit(Duration.ofMillis(500)).attempts(1);

    private static Field hungAfter;
    private static long original;

    private final BlockingQueue<String> started = new LinkedBlockingQueue<>();
    private final CompletableFuture<Void> resume = new CompletableFuture<>();

    @BeforeAll
    static void shortenTheWait() throws ReflectiveOperationException {
        hungAfter = Class.forName("baton.Attempt").getDeclaredField("hungAfter");
        hungAfter.setAccessible(true);
        original = hungAfter.getLong(null);
        hungAfter.setLong(null, Duration.ofMillis(50).toNanos());
    }

    @AfterAll
    static void restoreTheWait() throws IllegalAccessException {
        hungAfter.setLong(null, original);
    }

    /** Ignores interrupts in each job with the payload "hang". */
    private void handle(Job job) {
        started.add(job.text());
        if (job.text().equals("hang")) {
            resume.join();
        }
    }

    @Test
    void aLateReturnAddsNoSlot(Client client) throws Exception {
        JobQueue queue = client.queue("late");
        queue.pushMany(List.of(HANG, NewJob.of("resume"), NewJob.of("block"), NewJob.of("next")));
        CompletableFuture<Void> end = new CompletableFuture<>();
        queue.work(1, job -> {
            switch (job.text()) {
                case "hang" -> resume.join();
                case "resume" -> resume.complete(null);
                default -> end.join();
            }
        });
        await(() -> queue.stats().equals(new JobQueue.Stats(1, 1, 0, 0, 1, 0)));
        end.complete(null);
    }

    @Test
    void theHandlerOfACancelledJobFreesItsSlotAndDoesNotDelayClose(BatonServer server) throws Exception {
        try (Client client = Client.builder()
                .endpoints(server.url())
                .ttl(Duration.ofSeconds(3))
                .closeTimeout(Duration.ofHours(1))
                .build()) {
            JobQueue queue = client.queue("cancelled");
            String id = queue.push("hang").id();
            queue.push("healthy");
            queue.worker().grace(Duration.ZERO).start(this::handle);
            assertEquals("hang", started.take());
            queue.cancel(List.of(id));
            assertEquals("healthy", started.take());
        }
        resume.complete(null);
    }

    @Test
    void aForegroundWorkerEndsBeyondTheBound(Client client) {
        JobQueue queue = client.queue("foreground");
        queue.pushMany(Collections.nCopies(33, HANG));
        Worker worker =
                queue.worker().concurrency(32).grace(LONG.multipliedBy(60)).start(this::handle);
        Throwable error = assertThrows(ExecutionException.class, worker::await).getCause();
        assertTrue(assertInstanceOf(BusyException.class, error).getMessage().startsWith("33 handlers"));
        resume.complete(null);
    }

    @Test
    void aBackgroundWorkerIsUnhealthyUntilItIsWithinTheBound(Client client) throws Exception {
        JobQueue queue = client.queue("background");
        queue.pushMany(Collections.nCopies(33, HANG));
        queue.work(32, this::handle);
        await(() -> client.health().error().toString().contains("are hung"));
        resume.complete(null);
        queue.push("healthy");
        await(() -> started.contains("healthy") && client.health().error().isEmpty());
    }
}
