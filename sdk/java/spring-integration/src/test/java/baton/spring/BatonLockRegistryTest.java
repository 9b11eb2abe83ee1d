package baton.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.junit.BatonExtension;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;

@ExtendWith(BatonExtension.class)
class BatonLockRegistryTest {
    private final BlockingQueue<String> events = new LinkedBlockingQueue<>();

    private LockRegistryLeaderInitiator campaign(Client client, String id, String role) {
        LockRegistryLeaderInitiator initiator =
                new LockRegistryLeaderInitiator(new BatonLockRegistry(client), new DefaultCandidate(id, role) {
                    @Override
                    public void onGranted(Context context) {
                        events.add(id + " granted");
                    }

                    @Override
                    public void onRevoked(Context context) {
                        events.add(id + " revoked");
                    }
                });
        initiator.start();
        return initiator;
    }

    @Test
    void executeLockedIsReentrantAndExcludesOtherClients(Client client, Client other) throws Exception {
        LockRegistry<Lock> registry = new BatonLockRegistry(client);
        LockRegistry<Lock> rival = new BatonLockRegistry(other);
        registry.executeLocked("k", () -> {
            assertEquals(1, registry.executeLocked("k", () -> 1));
            assertThrows(TimeoutException.class, () -> rival.executeLocked("k", Duration.ofMillis(100), () -> 1));
        });
        assertTrue(rival.obtain("k").tryLock());
    }

    @Test
    void closeWaitsForTheWorkOfExecuteLocked(Client client) throws Exception {
        new BatonLockRegistry(client).executeLocked("closing", () -> {
            client.close();
            client.lock("nested").run(held -> held.put("written", "during the shutdown"));
        });
    }

    @Test
    void executeLockedHasTheTypeOfItsCallable(Client client) throws InterruptedException {
        // On a raw type, the result would be an Object, and the call would throw Throwable.
        String result = new BatonLockRegistry(client).executeLocked("typed", () -> "done");
        assertEquals("done", result);
    }

    @Test
    void keysWithSlashesAreIndependent(Client client) {
        for (Object key : List.of("orders/42", "orders", "orders/", "", UUID.randomUUID())) {
            assertTrue(new BatonLockRegistry(client).obtain(key).tryLock(), key.toString());
        }
    }

    @Test
    void aKeyWithoutAStableNameIsRejected(Client client) {
        assertThrows(IllegalArgumentException.class, () -> new BatonLockRegistry(client).obtain(new Object()));
    }

    @Test
    void stoppingTheLeaderElectsTheOtherCandidate(Client client, Client other) throws Exception {
        LockRegistryLeaderInitiator first = campaign(client, "a", "handover");
        assertEquals("a granted", events.take());
        LockRegistryLeaderInitiator second = campaign(other, "b", "handover");
        first.stop();
        assertEquals(Set.of("a revoked", "b granted"), Set.of(events.take(), events.take()));
        second.stop();
    }

    @Test
    void anInitiatorThatAVirtualThreadStartsKeepsTheJvmAlive(Client client) throws Exception {
        CompletableFuture<Thread> leader = new CompletableFuture<>();
        var initiator =
                new LockRegistryLeaderInitiator(new BatonLockRegistry(client), new DefaultCandidate("a", "alive") {
                    @Override
                    public void onGranted(Context context) {
                        leader.complete(Thread.currentThread());
                    }
                });
        Thread.startVirtualThread(initiator::start).join();
        assertFalse(leader.get().isDaemon());
        initiator.stop();
    }

    @Test
    void aLeaderThatLosesItsLockIsRevokedAndCampaignsAgain(Client client) throws Exception {
        LockRegistryLeaderInitiator initiator = campaign(client, "a", "loss");
        assertEquals("a granted", events.take());
        client.kv().delete(client.kv().list("spring/loss/").get(0).key());
        assertEquals(List.of("a revoked", "a granted"), List.of(events.take(), events.take()));
        initiator.stop();
    }
}
