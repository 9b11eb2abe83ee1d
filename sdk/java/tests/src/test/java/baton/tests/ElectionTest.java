package baton.tests;

import static baton.tests.Support.await;
import static baton.tests.Support.queueLength;
import static baton.tests.Support.sleepUntilInterrupted;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.BusyException;
import baton.Candidate;
import baton.Client;
import baton.ConflictException;
import baton.Election;
import baton.Hold;
import baton.LockStatus;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class ElectionTest {
    @Test
    void aCandidateKeepsItsSuccessorOutDuringTheStopMargin(BatonServer server, Client rival) throws Exception {
        Duration margin = Duration.ofMillis(1500);
        CountDownLatch elected = new CountDownLatch(1);
        long began = System.nanoTime();
        try (Client client = server.clientBuilder().stopMargin(margin).build()) {
            client.election("margin").maxHold(Support.BRIEF).candidate("a", isLeader -> elected.countDown());
            elected.await();
            rival.election("margin").campaign("b").acquire().close();
            assertTrue(System.nanoTime() - began >= margin.toNanos());
        }
    }

    @Test
    void anObserverSeesTheLeaderProclaimAndResign(Client client) throws Exception {
        Election election = client.election("observed");
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        election.observe(leader -> seen.add(leader.map(Election.Leader::value).orElse("none")));
        assertEquals("none", seen.take());
        try (Hold term = election.campaign("a").acquire()) {
            assertEquals("a", seen.take());
            term.proclaim("b");
            assertEquals("b", seen.take());
            assertEquals(Optional.of(new Election.Leader(term.token(), "b", client.label())), election.leader());
        }
        assertEquals("none", seen.take());
    }

    @Test
    void aCandidateReportsEachChangeAndCampaignsAgainAfterResigning(Client client) throws Exception {
        BlockingQueue<Boolean> changes = new LinkedBlockingQueue<>();
        try (Candidate candidate = client.election("resigning").candidate("a", changes::add)) {
            Hold first = candidate.awaitLeadership();
            assertTrue(changes.take());
            candidate.resign();
            assertFalse(changes.remove());
            assertTrue(candidate.awaitLeadership().token() > first.token());
            assertTrue(changes.take());
        }
        assertEquals(List.of(false), List.copyOf(changes));
    }

    @Test
    void theLowestPriorityNumberIsElectedWithItsFinalToken(Client client, Client late, Client preferred)
            throws Exception {
        Election election = client.election("priorities");
        Hold first = election.campaign("").acquire();
        late.election("priorities").priority(2).candidate("late");
        await(() -> election.status().waiters().size() == 1);
        Candidate candidate = preferred.election("priorities").priority(0).candidate("preferred");
        await(() -> election.status().waiters().size() == 2);
        assertEquals(OptionalInt.of(0), election.status().waiters().get(0).priority());
        first.close();
        Hold term = candidate.awaitLeadership();
        assertEquals(election.leader().orElseThrow().token(), term.token());
        term.put("fenced", "x");
    }

    @Test
    void aHandoverEndsTheHandleAndTheCandidateCampaignsAgain(Client client, Client other) throws Exception {
        Election election = client.election("handover").priority(1);
        Candidate first = election.run("a", term -> sleepUntilInterrupted());
        Hold term = first.awaitLeadership();
        Candidate second = other.election("handover").priority(1).candidate("b");
        await(() -> election.status().waiters().size() == 1);
        term.handOver("b");
        assertFalse(first.isLeader());
        await(() -> election.status().waiters().size() == 1);
        LockStatus.Participant successor = election.status().waiters().get(0);
        second.awaitLeadership().handOver(successor);
        first.awaitLeadership();
        assertTrue(term.whenLost().isDone());
        await(() -> election.status().waiters().size() == 1);
    }

    @Test
    void aFailedLeaderKeepsItsSuccessorOutDuringTheStopMargin(BatonServer server, Client rival) throws Exception {
        Duration margin = Duration.ofMillis(1500);
        CompletableFuture<Long> failed = new CompletableFuture<>();
        try (Client client = server.clientBuilder().stopMargin(margin).build()) {
            client.election("failed").run("a", _ -> {
                if (failed.complete(System.nanoTime())) {
                    throw new IOException();
                }
            });
            long began = failed.get();
            rival.election("failed").campaign("b").run(_ -> assertTrue(System.nanoTime() - began >= margin.toNanos()));
        }
    }

    @Test
    void aCandidateNamesItselfExactlyWhileItLeads(Client client, Client other) throws Exception {
        Hold predecessor = other.election("named").campaign("a").acquire();
        CompletableFuture<Candidate> started = new CompletableFuture<>();
        BlockingQueue<Optional<Election.Leader>> seen = new LinkedBlockingQueue<>();
        Candidate candidate = client.election("named").candidate("b", (leads, term) -> {
            if (leads) {
                term.proclaim("c");
            }
            seen.add(started.join().leader());
        });
        started.complete(candidate);
        assertEquals("a", candidate.leader().orElseThrow().value());
        predecessor.close();
        long token = candidate.awaitLeadership().token();
        assertEquals(Optional.of(new Election.Leader(token, "c", client.label())), seen.take());
        candidate.close();
        assertEquals(Optional.empty(), seen.take());
    }

    @Test
    void aRefusedHandoverKeepsTheLeadership(Client client) throws Exception {
        try (Hold term = client.election("refused").campaign("a").acquire()) {
            assertThrows(ConflictException.class, () -> term.handOver("absent"));
            term.check();
        }
    }

    @Test
    void aCandidatesHandoverWaitsForItsListenerEvenIfTheWorkReleasesTheTerm(BatonServer server, Client other)
            throws Exception {
        Election observed = other.election("drained");
        CompletableFuture<String> leaderAtStop = new CompletableFuture<>();
        try (Client client = server.clientBuilder().ttl(Duration.ofHours(1)).build()) {
            Candidate candidate = client.election("drained").candidate("a", (leads, term) -> {
                if (!leads) {
                    term.close();
                    leaderAtStop.complete(observed.leader().orElseThrow().value());
                }
            });
            Hold term = candidate.awaitLeadership();
            Candidate successor = observed.priority(1).candidate("b");
            await(() -> observed.status().waiters().size() == 1);
            term.handOver("b");
            assertEquals("a", leaderAtStop.getNow("no stop"));
            successor.awaitLeadership();
        }
    }

    @Test
    void aCandidatesRefusedHandoverInterruptsTheListenerAndStartsAnotherRun(Client client) throws Exception {
        BlockingQueue<Boolean> changes = new LinkedBlockingQueue<>();
        try (Candidate candidate = client.election("rerun").candidate("a", leads -> {
            changes.add(leads);
            if (leads) {
                throw new IllegalStateException(
                        assertThrows(InterruptedException.class, Support::sleepUntilInterrupted));
            }
        })) {
            Hold first = candidate.awaitLeadership();
            assertThrows(ConflictException.class, () -> first.handOver("absent"));
            assertTrue(first.whenLost().isDone());
            assertEquals(List.of(true, false, true), List.of(changes.take(), changes.take(), changes.take()));
            Hold second = candidate.awaitLeadership();
            assertEquals(first.token(), second.token());
            second.put("rerun", "x");
        }
    }

    @Test
    void aReleaseDuringAHandoverTakesEffectAfterItsRefusal(BatonServer server) throws Exception {
        try (Client client = server.clientBuilder().ttl(Duration.ofHours(1)).build()) {
            Candidate candidate = client.election("deferred").candidate("a", (leads, term) -> {
                if (!leads) {
                    term.close();
                }
            });
            Hold first = candidate.awaitLeadership();
            assertThrows(ConflictException.class, () -> first.handOver("absent"));
            assertTrue(candidate.awaitLeadership().token() > first.token());
        }
    }

    @Test
    void aListenerThatHandsItsTermOverDoesNotWaitForItself(BatonServer server) throws Exception {
        BlockingQueue<Long> tokens = new LinkedBlockingQueue<>();
        AtomicBoolean isFirst = new AtomicBoolean(true);
        try (Client client = server.clientBuilder().ttl(Duration.ofHours(1)).build()) {
            client.election("inside").candidate("a", (leads, term) -> {
                if (isFirst.getAndSet(false)) {
                    assertThrows(ConflictException.class, () -> term.handOver("absent"));
                }
                if (leads) {
                    tokens.add(term.token());
                }
            });
            assertEquals(tokens.take(), tokens.take());
        }
    }

    @Test
    void resignStopsWaitingForAHungListenerThatKeepsTheTermAndFailsTheHealthCheck(BatonServer server) throws Exception {
        CompletableFuture<Void> resumed = new CompletableFuture<>();
        CountDownLatch elected = new CountDownLatch(1);
        try (Client client = server.clientBuilder()
                .ttl(Duration.ofHours(1))
                .closeTimeout(Support.BRIEF)
                .build()) {
            Election election = client.election("hung");
            Candidate candidate = election.candidate("a", leads -> {
                elected.countDown();
                if (!leads) {
                    resumed.join();
                }
            });
            elected.await();
            long token = candidate.awaitLeadership().token();
            candidate.resign();
            assertInstanceOf(BusyException.class, client.health().error().orElseThrow());
            assertEquals(token, election.leader().orElseThrow().token());
            resumed.complete(null);
            assertTrue(candidate.awaitLeadership().token() > token);
            assertEquals(Optional.empty(), client.health().error());
        }
    }

    @Test
    void anAwaitedCandidateCampaignsAgainAfterAnotherThreadHasReleasedItsTerm(Client client) throws Exception {
        AtomicBoolean isFirst = new AtomicBoolean(true);
        CountDownLatch ledAgain = new CountDownLatch(1);
        client.election("released")
                .run("a", term -> {
                    if (isFirst.getAndSet(false)) {
                        Thread.ofVirtual().start(term::close);
                        sleepUntilInterrupted();
                    }
                    ledAgain.countDown();
                })
                .await();
        assertEquals(0, ledAgain.getCount());
    }

    @Test
    void aCandidateCampaignsAgainAfterALoss(Client client) throws Exception {
        BlockingQueue<Hold> terms = new LinkedBlockingQueue<>();
        try (Candidate candidate = client.election("again").run("a", term -> {
            terms.add(term);
            sleepUntilInterrupted();
        })) {
            Hold first = terms.take();
            first.forceRelease();
            assertTrue(terms.take().token() > first.token());
            assertTrue(candidate.isLeader());
        }
        assertEquals(Optional.empty(), client.election("again").leader());
    }

    @Test
    void closingTheClientWaitsForTheLeadersWorkBeforeItResigns(Client client, Client other) throws Exception {
        CountDownLatch leading = new CountDownLatch(1);
        AtomicBoolean ledToTheEnd = new AtomicBoolean();
        client.election("closing").run("a", term -> {
            leading.countDown();
            term.whenLost().join();
            ledToTheEnd.set(other.election("closing").leader().isPresent());
        });
        leading.await();
        client.close();
        assertTrue(ledToTheEnd.get());
    }

    @Test
    void closingAWaitingCandidateLeavesTheQueue(BatonServer server, Client client) throws Exception {
        client.election("waiting").campaign("a").acquire();
        Candidate candidate = client.election("waiting").run("b", term -> {});
        await(() -> queueLength(server, "waiting") == 2);
        candidate.close();
        await(() -> queueLength(server, "waiting") == 1);
    }

    @Test
    void anExceptionOfTheWorkStopsAnAwaitedCandidate(Client client) {
        Candidate candidate = client.election("failing").run("a", term -> {
            throw new IOException();
        });
        assertInstanceOf(
                IOException.class,
                assertThrows(ExecutionException.class, candidate::await).getCause());
    }

    @Test
    void aLeaderCanExitAlthoughAShutdownHookClosesTheClient(BatonServer server) throws Exception {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        ProcessBuilder command = new ProcessBuilder(
                java, "-cp", System.getProperty("java.class.path"), ExitingLeader.class.getName(), server.url());
        Process process = command.start();
        try {
            assertEquals(ExitingLeader.STATUS, process.waitFor());
        } finally {
            process.destroyForcibly();
        }
    }

    static final class ExitingLeader {
        static final int STATUS = 42;

        private ExitingLeader() {}

        public static void main(String[] arguments) throws Exception {
            Client client =
                    Client.builder().environment(Map.of()).endpoints(arguments).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::close));
            client.election("exiting").run("a", term -> System.exit(STATUS)).await();
        }
    }
}
