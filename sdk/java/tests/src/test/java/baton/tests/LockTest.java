package baton.tests;

import static baton.tests.Support.BRIEF;
import static baton.tests.Support.await;
import static baton.tests.Support.expireSession;
import static baton.tests.Support.inThread;
import static baton.tests.Support.post;
import static baton.tests.Support.queueLength;
import static baton.tests.Support.sleepUntilInterrupted;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.BusyException;
import baton.Client;
import baton.ClosedException;
import baton.ConflictException;
import baton.DeadlockException;
import baton.DistributedSemaphore;
import baton.Hold;
import baton.InvalidException;
import baton.KeyValue;
import baton.LockStatus;
import baton.LostException;
import baton.Writes;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class LockTest {
    @Test
    void aStatusNamesTheHolderOfANestedName(Client client) throws Exception {
        try (Hold nested = client.lock("docs/intro").acquire()) {
            LockStatus status = client.lock("docs").status();
            assertEquals(List.of(), status.holders());
            assertEquals(nested.token(), client.lock("docs").blockers().get(0).token());
            assertTrue(client.lock("docs").blockers().get(0).key().startsWith("docs/intro/"));
            assertEquals(Optional.empty(), client.election("docs").leader());
        }
    }

    @Test
    void aSemaphoreCanBeDeletedOnlyWhileIdle(Client client) throws Exception {
        DistributedSemaphore semaphore = client.semaphore("deleted", 2);
        semaphore.run(hold -> assertThrows(ConflictException.class, semaphore::delete));
        assertTrue(semaphore.delete());
        assertEquals(OptionalInt.empty(), semaphore.status().limit());
    }

    @Test
    void threadsOfOneClientExcludeEachOtherWithGrowingTokens(Client client) throws Exception {
        AtomicInteger inside = new AtomicInteger();
        AtomicLong lastToken = new AtomicLong();
        Callable<Void> contender = () -> {
            for (int i = 0; i < 10; i++) {
                client.lock("contended").run(hold -> {
                    assertEquals(1, inside.incrementAndGet());
                    assertTrue(lastToken.getAndSet(hold.token()) < hold.token());
                    Thread.sleep(1);
                    inside.decrementAndGet();
                });
            }
            return null;
        };
        for (FutureTask<Void> task :
                Stream.generate(() -> inThread(contender)).limit(12).toList()) {
            task.get();
        }
    }

    @Test
    void theStatusListsHoldersAndWaiters(Client client, Client other) throws Exception {
        Hold held = client.semaphore("inspected", 3).permits(2).acquire();
        Support.inThread(other.semaphore("inspected", 3).permits(3)::acquire);
        Support.await(() -> !other.semaphore("inspected", 3).status().waiters().isEmpty());
        LockStatus status = other.semaphore("inspected", 3).status();
        assertEquals(
                List.of(held.token()),
                status.holders().stream().map(LockStatus.Participant::token).toList());
        assertEquals(3, status.waiters().get(0).permits());
        assertEquals(OptionalInt.of(3), status.limit());
    }

    @Test
    void askingToReleaseSignalsTheHolder(Client client, Client other) throws Exception {
        try (Hold held = client.lock("wanted").acquire()) {
            assertEquals(1, other.lock("wanted").askToRelease("deploy"));
            assertEquals("deploy", held.whenReleaseRequested().get());
        }
    }

    @Test
    void aTryAndATimeoutAreBusyAndLeaveNoWaiter(BatonServer server, Client holder, Client other) throws Exception {
        holder.lock("busy").acquire();
        assertEquals(Optional.empty(), other.lock("busy").tryAcquire());
        assertThrows(BusyException.class, () -> other.lock("busy").acquire(BRIEF));
        assertEquals(1, queueLength(server, "busy"));
    }

    @Test
    void anInterruptedWaiterLeavesTheQueue(BatonServer server, Client holder, Client other) throws Exception {
        holder.lock("interrupted").acquire();
        Thread waiter = Thread.currentThread();
        inThread(() -> {
            await(() -> queueLength(server, "interrupted") == 2);
            waiter.interrupt();
            return null;
        });
        assertThrows(InterruptedException.class, () -> other.lock("interrupted").acquire());
        await(() -> queueLength(server, "interrupted") == 1);
    }

    @Test
    void nestingTheSameLockIsADeadlockUnlessTheHoldIsDetached(Client client) throws Exception {
        client.lock("nested").run(hold -> assertThrows(DeadlockException.class, client.lock("nested")::acquire));
        client.lock("nested").detached().acquire();
        assertThrows(BusyException.class, () -> client.lock("nested").acquire(BRIEF));
    }

    @Test
    void nestingTheSameLockIsADeadlockAfterAReleaseOutOfOrder(Client client) throws Exception {
        client.lock("outer").acquire();
        Hold middle = client.lock("middle").acquire();
        client.lock("inner").acquire();
        middle.close();
        assertThrows(DeadlockException.class, client.lock("outer")::acquire);
    }

    @Test
    void anExceptionReleasesAndPropagates(Client client) {
        assertThrows(
                IOException.class,
                () -> client.lock("thrown").run(hold -> {
                    throw new IOException();
                }));
        assertTrue(client.lock("thrown").tryAcquire().isPresent());
    }

    @Test
    void aSecondReleaseHarmsNoSuccessor(Client client) throws Exception {
        Hold first = client.lock("twice").acquire();
        first.close();
        try (Hold second = client.lock("twice").acquire()) {
            first.close();
            assertThrows(LostException.class, first::check);
            second.put("twice-key", "still held");
        }
    }

    @Test
    void aLossInterruptsTheCallbackAndLeavesNoInterruptBehind(Client client) {
        LostException lost = assertThrows(
                LostException.class,
                () -> client.lock("lost").run(hold -> {
                    hold.forceRelease();
                    sleepUntilInterrupted();
                }));
        assertEquals(LostException.Code.RELEASED, lost.code());
        assertFalse(Thread.interrupted());
    }

    @Test
    void aBlockWhoseHoldWasLostThrowsEvenIfItNeverLooked(BatonServer server, Client client) {
        assertThrows(LostException.class, () -> {
            try (Hold hold = client.lock("blind").acquire()) {
                server.revoke(hold);
            }
        });
    }

    @Test
    void fencedWritesApplyOnlyWhileHeld(Client client) throws Exception {
        Hold hold = client.lock("fence").acquire();
        hold.put("fenced/a", "1");
        hold.write(new Writes().delete("fenced/a").put("fenced/b", "2"));
        hold.forceRelease();
        assertThrows(LostException.class, () -> hold.delete("fenced/b"));
        assertEquals(
                List.of("2"),
                client.kv().list("fenced/").stream().map(KeyValue::text).toList());
    }

    @Test
    void aFencedPutIntoTheOwnWaitQueueIsInvalid(Client client) throws Exception {
        Hold hold = client.lock("invoices/42", "stock").acquire();
        assertThrows(InvalidException.class, () -> hold.put("invoices/42/status", "paid"));
        assertThrows(InvalidException.class, () -> hold.put("stock/count", "1"));
        assertTrue(hold.write(new Writes().put("invoices/421", "").delete("invoices/42/status")) > 0);
    }

    @Test
    void aFencedWriteSatisfiesAWriteGuard(BatonServer server, Client client) throws Exception {
        post(server, "/v1/guard/add", "{'prefix':'guarded/','lock':'guard'}");
        assertThrows(LostException.class, () -> client.kv().put("guarded/k", "v"));
        assertTrue(client.lock("guard").call(hold -> hold.put("guarded/k", "v")) > 0);
    }

    @Test
    void readersShareAndExcludeAWriter(Client client) {
        assertTrue(client.lock("rw").shared().tryAcquire().isPresent());
        assertTrue(client.lock("rw").shared().tryAcquire().isPresent());
        assertFalse(client.lock("rw").tryAcquire().isPresent());
    }

    @Test
    void severalLocksAreAcquiredTogether(Client client) throws Exception {
        client.lock("one", "two")
                .run(hold -> assertFalse(client.lock("two").tryAcquire().isPresent()));
    }

    @Test
    void aSemaphoreIssuesPermitsUpToItsLimit(Client client) throws Exception {
        DistributedSemaphore semaphore = client.semaphore("permits", 3);
        semaphore.permits(2).acquire();
        assertFalse(semaphore.permits(2).tryAcquire().isPresent());
        semaphore.setLimit(4);
        assertTrue(semaphore.permits(2).tryAcquire().isPresent());
        assertThrows(ConflictException.class, () -> semaphore.permits(5).acquire());
    }

    @Test
    void aRequestToReleaseIsAdvisory(BatonServer server, Client client) throws Exception {
        try (Hold hold = client.lock("asked").acquire()) {
            post(server, "/v1/ask-to-release", "{'lock':'asked','reason':'deploy'}");
            assertEquals("deploy", hold.whenReleaseRequested().get());
            assertTrue(hold.isHeld());
        }
    }

    @Test
    void aWaiterJoinsAgainAfterItsSessionExpires(BatonServer server, Client holder, Client other) throws Exception {
        Hold blocking = holder.lock("rejoin").acquire();
        Hold bystander = other.lock("bystander").acquire();
        FutureTask<Hold> waiter = inThread(other.lock("rejoin")::acquire);
        await(() -> queueLength(server, "rejoin") == 2);
        expireSession(server, "/v1/line", "{'lock':'bystander'}");
        assertEquals(
                LostException.Code.SESSION_EXPIRED, bystander.whenLost().get().code());
        blocking.close();
        assertTrue(waiter.get().isHeld());
    }

    @Test
    void anInvalidNameIsInvalid(Client client) {
        assertThrows(InvalidException.class, () -> client.lock("a/").acquire());
        assertThrows(InvalidException.class, () -> client.lock("\ud800").acquire());
    }

    @Test
    void asLockIsReentrantAcrossViewsAndOwnedByItsThread(Client client) throws Exception {
        Lock lock = client.lock("reentrant").asLock();
        lock.lock();
        assertTrue(client.lock("reentrant").asLock().tryLock());
        lock.unlock();
        assertFalse(inThread(lock::tryLock).get());
        inThread(() -> assertThrows(IllegalMonitorStateException.class, lock::unlock))
                .get();
        lock.unlock();
        assertTrue(inThread(lock::tryLock).get());
    }

    @Test
    void asLockKeepsAnInterruptThatItDoesNotThrow(Client client) {
        Lock lock = client.lock("flag").asLock();
        Thread.currentThread().interrupt();
        lock.lock();
        lock.unlock();
        assertThrows(InterruptedException.class, lock::lockInterruptibly);
    }

    @Test
    void upgradingAReadLockIsADeadlock(Client client) {
        ReadWriteLock lock = client.lock("upgrade").asReadWriteLock();
        lock.readLock().lock();
        assertThrows(DeadlockException.class, lock.writeLock()::lock);
    }

    @Test
    void manyHoldsNeedFewThreadsAndCloseLeavesNone(Client client, Client other) throws Exception {
        List<Hold> holds = new ArrayList<>();
        for (int i = 0; i < 100; i++) {
            holds.add(client.lock("many-" + i).acquire());
        }
        assertEquals(3, clientThreads());
        holds.forEach(Hold::close);
        client.close();
        assertEquals(0, clientThreads());
        assertThrows(ClosedException.class, () -> client.lock("many-0").acquire());
        assertTrue(other.lock("many-0").tryAcquire().isPresent());
    }

    private static long clientThreads() {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(t -> t.getName().startsWith("baton-"))
                .count();
    }
}
