package baton.tests;

import static baton.tests.Support.LONG;
import static baton.tests.Support.inThread;
import static baton.tests.Support.sleepUntilInterrupted;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Candidate;
import baton.Client;
import baton.Hold;
import baton.Job;
import baton.LostException;
import baton.Shard;
import baton.ShardConfig;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** When the loss signal fires, and how its listeners run. */
@ExtendWith(BatonExtension.class)
class SignalTest {
    /** Its stop margin outlasts any stall of a test. */
    private Client client;

    @BeforeEach
    void start(BatonServer server) {
        client = server.clientBuilder().ttl(LONG.multipliedBy(10)).build();
    }

    @AfterEach
    void stop() {
        client.close();
    }

    @Test
    void theEndOfACallbackEndsItsHandleWithoutALoss() throws Exception {
        Hold hold = client.lock("ended").call(held -> held);
        assertEquals(LostException.Code.RELEASED, hold.whenLost().getNow(null).code());
        assertThrows(LostException.class, hold::check);
        assertEquals(Duration.ZERO, hold.timeLeft());
        assertFalse(Thread.interrupted());
    }

    @Test
    void theReleaseWaitsForTheListenersWhichRunInOrder() throws Exception {
        List<String> calls = new CopyOnWriteArrayList<>();
        client.lock("ordered").run(held -> {
            held.whenLost()
                    .thenRun(() -> calls.add("holders: "
                            + client.lock("ordered").status().holders().size()));
            held.whenLost().thenAccept(_ -> calls.add("second"));
            held.whenLost().whenComplete((_, _) -> calls.add("third"));
        });
        assertEquals(List.of("holders: 1", "second", "third"), calls);
    }

    @Test
    void aHungListenerDelaysTheReleaseOnlyByTheStopMargin(Client brief) throws Exception {
        CompletableFuture<Void> finish = new CompletableFuture<>();
        brief.lock("hung").run(held -> held.whenLost().thenRun(finish::join));
        finish.complete(null);
    }

    @Test
    void aListenerThatReleasesTheHoldDoesNotChangeTheCallbacksResult() throws Exception {
        client.lock("listened").run(held -> held.whenLost().thenRun(held::close));
    }

    @Test
    void aSlowListenerDelaysNoOtherHold(BatonServer server, Client brief) throws Exception {
        Hold slow = brief.lock("slow").detached().acquire();
        Hold other = brief.lock("other").detached().acquire();
        CompletableFuture<Void> started = new CompletableFuture<>();
        CompletableFuture<Void> otherStopped = other.whenLost().thenRun(() -> {});
        CompletableFuture<Void> slowStopped = slow.whenLost().thenRun(() -> {
            started.complete(null);
            otherStopped.join();
        });
        server.revoke(slow);
        started.get();
        server.revoke(other);
        slowStopped.get();
    }

    @Test
    void theOwnerReleasesABareHoldSilently() throws Exception {
        Hold hold = client.lock("silent").detached().acquire();
        hold.close();
        assertFalse(hold.whenLost().isDone());
    }

    @Test
    void anotherThreadsReleaseSignalsABareHoldAndThrowsNothing() throws Exception {
        Hold hold = client.lock("passed").detached().acquire();
        inThread(Executors.callable(hold::close)).get();
        assertTrue(hold.whenLost().isDone());
    }

    @Test
    void aCallbackWhoseHoldAnotherThreadReleasesIsInterruptedAndLost() {
        assertThrows(
                LostException.class,
                () -> client.lock("taken").run(held -> {
                    Thread.startVirtualThread(held::close);
                    assertThrows(InterruptedException.class, Support::sleepUntilInterrupted);
                }));
    }

    @Test
    void theEndOfAHandlerSignalsItsJob() throws Exception {
        CompletableFuture<Job> handled = new CompletableFuture<>();
        client.queue("handled").push("x");
        client.queue("handled").work(1, handled::complete);
        assertEquals(LostException.Code.RELEASED, handled.get().whenLost().get().code());
    }

    @Test
    void theEndOfAHandlerSignalsItsShard() throws Exception {
        CompletableFuture<Shard> handled = new CompletableFuture<>();
        client.shards("handled", ShardConfig.count(1)).work(handled::complete);
        handled.get().whenLost().get();
        assertTrue(handled.get().awaitStop(LONG));
    }

    @Test
    void theEndOfALeadersCallbackSignalsItsTerm() throws Exception {
        CompletableFuture<Hold> term = new CompletableFuture<>();
        client.election("led").run("", term::complete).await();
        assertTrue(term.get().whenLost().isDone());
    }

    @Test
    void aTermsSignalDoesNotWaitForTheStartOfItsListenerButTheStopDoes() throws Exception {
        BlockingQueue<Boolean> returned = new LinkedBlockingQueue<>();
        Candidate candidate = client.election("starting").candidate("", (leads, term) -> {
            term.whenLost().join();
            returned.add(leads);
        });
        candidate.awaitLeadership().forceRelease();
        assertEquals(List.of(true, false), List.of(returned.take(), returned.take()));
    }

    @Test
    void aListenerCanCloseItsCandidate() throws Exception {
        CompletableFuture<Candidate> started = new CompletableFuture<>();
        Candidate candidate = client.election("closed").run("", term -> {
            term.whenLost().thenRun(() -> started.join().close());
            term.forceRelease();
            sleepUntilInterrupted();
        });
        started.complete(candidate);
        candidate.await();
    }
}
