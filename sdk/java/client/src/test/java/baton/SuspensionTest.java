package baton;

import static baton.MockCluster.HELD;
import static baton.MockCluster.REFUSAL;
import static baton.MockCluster.inThread;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.LostException.Code;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

class SuspensionTest {
    private static final int TTL_MILLIS = 4500;

    private final BlockingQueue<Hook.Outcome> holdOutcomes = new LinkedBlockingQueue<>();
    private MockCluster cluster;
    private Client client;

    @BeforeEach
    void start() throws IOException {
        cluster = new MockCluster(TTL_MILLIS);
        cluster.respond("session/renew", REFUSAL);
        client = clientWith(Duration.ofHours(1));
    }

    private Client clientWith(Duration grace) {
        Hook hook = new Hook() {
            @Override
            public Completion start(Operation operation) {
                return operation.kind() == Kind.HOLD ? (outcome, error) -> holdOutcomes.add(outcome) : null;
            }
        };
        return MockCluster.patient(MockServer.clientOf(cluster.server)
                .sessionGrace(grace)
                .hook(hook)
                .build());
    }

    @AfterEach
    void stop() throws IOException {
        client.close();
        cluster.close();
    }

    private void suspend() throws Exception {
        MockCluster.passDeadline(client);
    }

    private void heal() throws InterruptedException {
        cluster.respond("session/renew", MockCluster.session(TTL_MILLIS, "1"));
        while (client.state() == SessionState.SUSPENDED) {
            Thread.sleep(10);
        }
    }

    private static void assertLost(Code code, Executable call) {
        assertEquals(code, assertThrows(LostException.class, call).code());
    }

    @Test
    void aHoldIsInvalidUntilItIsResumedAndThenHasANewSignal() throws Exception {
        Hold hold = client.lock("a").acquire();
        CompletableFuture<LostException> before = hold.whenLost();
        suspend();
        assertEquals(Code.SUSPENDED, before.get().code());
        heal();
        assertLost(Code.SUSPENDED, hold::check);
        hold.resume();
        hold.check();
        assertEquals(List.of(1L, 1L), cluster.ids("acquire"));
        CompletableFuture<LostException> after = hold.whenLost();
        assertFalse(after.isDone());
        hold.state.merge(Json.of("state", "LOST"));
        after.get();
    }

    @Test
    void hooksSeeALostHoldAndThenANewOne() throws Exception {
        try (Hold hold = client.lock("a").acquire()) {
            suspend();
            assertEquals(Hook.Outcome.LOST, holdOutcomes.take());
            heal();
            hold.resume();
        }
        assertEquals(Hook.Outcome.OK, holdOutcomes.take());
    }

    @Test
    void resumeClearsTheInterruptOfTheSuspension() throws Exception {
        client.lock("a").run(hold -> {
            suspend();
            assertTrue(Thread.currentThread().isInterrupted());
            cluster.respond("session/renew", MockCluster.session(TTL_MILLIS, "1"));
            hold.resume();
            assertFalse(Thread.currentThread().isInterrupted());
        });
    }

    @Test
    void anotherInterruptCancelsTheWaitForTheVerdict() throws Exception {
        Hold hold = client.lock("a").acquire();
        suspend();
        Thread.currentThread().interrupt();
        assertThrows(InterruptedException.class, hold::resume);
        assertLost(Code.SUSPENDED, hold::check);
    }

    @Test
    void workThatDoesNotResumeEndsAsAfterALoss() throws Exception {
        assertLost(
                Code.SUSPENDED,
                () -> client.lock("a").run(hold -> {
                    suspend();
                    new CountDownLatch(1).await();
                }));
        cluster.awaitRequests("session/release", 1);
    }

    @Test
    void aJdkLockIsNotReenteredAfterASuspension() throws Exception {
        Lock lock = client.lock("a").asLock();
        lock.lock();
        suspend();
        assertLost(Code.SUSPENDED, lock::tryLock);
    }

    @Test
    void aSuspendedClientIsUnhealthy() throws Exception {
        suspend();
        Health health = client.health();
        assertEquals(SessionState.SUSPENDED, health.state());
        assertTrue(health.error().isPresent() && !health.healthy());
    }

    @Test
    void aHoldDoesNotResumeAfterAnUnnoticedForcedRelease() throws Exception {
        Hold hold = client.lock("a").acquire();
        suspend();
        cluster.respond("session/acquire", MockServer.response(200, "{'state':'LOST','lost':{'code':'RELEASED'}}"));
        heal();
        assertLost(Code.RELEASED, hold::resume);
    }

    @Test
    void aHoldDoesNotResumeInAnotherIncarnation() throws Exception {
        Hold hold = client.lock("a").acquire();
        suspend();
        cluster.respond("session/renew", MockCluster.session(TTL_MILLIS, "18446744073709551615"));
        assertLost(Code.SESSION_EXPIRED, hold::resume);
    }

    @Test
    void theEndOfTheGracePeriodIsALoss() throws Exception {
        client = clientWith(Duration.ofMillis(200));
        Hold hold = client.lock("a").acquire();
        suspend();
        assertLost(Code.RENEWAL_FAILED, hold::resume);
    }

    @Test
    void aHoldThatIsNeitherResumedNorReleasedEndsWithTheGracePeriod() throws Exception {
        client = clientWith(Duration.ofMillis(TTL_MILLIS));
        Hold hold = client.lock("a").acquire();
        suspend();
        heal();
        cluster.awaitRequests("session/release", 1);
        assertLost(Code.RENEWAL_FAILED, hold::resume);
    }

    @Test
    void aNestedHoldDoesNotResume() throws Exception {
        Hold outer = client.lock("a").acquire();
        Hold inner = client.lock("b").acquire();
        suspend();
        heal();
        outer.resume();
        assertThrows(LostException.class, inner::resume);
        assertThrows(LostException.class, inner::close);
        client.lock("b").acquire().close();
    }

    @Test
    void aGrantDuringASuspensionIsConfirmedBeforeItIsReturned() throws Exception {
        cluster.respond("session/watch", REFUSAL);
        cluster.respond("session/acquire", MockCluster.WAITING);
        FutureTask<Hold> waiter = inThread(client.lock("a")::acquire);
        cluster.awaitRequests("session/acquire", 1);
        suspend();
        cluster.respond("session/acquire", HELD);
        cluster.respond("session/watch", MockServer.stream("{'holds':[{'id':1,'state':'HELD','fencing_token':'5'}]}"));
        assertThrows(UnavailableException.class, () -> client.lock("b").acquire(Duration.ofNanos(1)));
        assertFalse(waiter.isDone());
        heal();
        waiter.get().check();
        assertEquals(List.of(1L, 1L), cluster.ids("acquire"));
    }

    @Test
    void aCandidateLeadsAgainWithTheSameHold() throws Exception {
        BlockingQueue<Boolean> changes = new LinkedBlockingQueue<>();
        Candidate candidate = client.election("e").candidate("", changes::add);
        Hold term = candidate.awaitLeadership();
        assertTrue(changes.take());
        suspend();
        assertFalse(changes.take() || candidate.isLeader());
        heal();
        assertTrue(changes.take());
        assertEquals(term.state.id(), candidate.awaitLeadership().state.id());
    }

    @Test
    void theHandleOfAnEarlierRunStaysEndedAndCannotReleaseTheTerm() throws Exception {
        Candidate candidate = client.election("e").candidate("");
        Hold first = candidate.awaitLeadership();
        suspend();
        heal();
        Hold second = candidate.awaitLeadership();
        assertLost(Code.RELEASED, first::resume);
        assertLost(Code.RELEASED, () -> first.put("k", "v"));
        assertTrue(first.whenLost().isDone() && first.timeLeft().isZero());
        first.close();
        second.check();
        assertFalse(second.whenLost().isDone());
    }

    @Test
    void aCandidateThatResignsWhileSuspendedGivesUpItsHold() throws Exception {
        Candidate candidate = client.election("e").candidate("");
        Hold term = candidate.awaitLeadership();
        suspend();
        candidate.resign();
        heal();
        assertTrue(candidate.awaitLeadership().state.id() > term.state.id());
    }

    @Test
    void closeEndsTheWaitForTheVerdict() throws Exception {
        CountDownLatch suspended = new CountDownLatch(1);
        FutureTask<Void> work = inThread(() -> client.lock("a").call(hold -> {
            suspend();
            suspended.countDown();
            hold.resume();
            return null;
        }));
        suspended.await();
        client.close();
        LostException loss = assertInstanceOf(
                LostException.class,
                assertThrows(ExecutionException.class, work::get).getCause());
        assertEquals(Code.RELEASED, loss.code());
    }

    @Test
    void aJobAndAShardAreLostForGood() throws Exception {
        Context context = client.lock("a").context;
        Session session = context.session(Clock.NEVER);
        Shard shard = new Shard(context, session, "g", Json.of("shard", "0"), Clock.NEVER);
        Job job = new Job(context, session, "q", false, Json.of("id", "a"));
        job.attach();
        suspend();
        CompletableFuture.allOf(shard.whenLost(), job.whenLost()).get();
        heal();
        assertLost(Code.SUSPENDED, shard::check);
        assertLost(Code.SUSPENDED, job::check);
    }
}
