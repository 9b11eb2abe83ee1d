package baton.tests;

import static baton.tests.Support.BRIEF;
import static baton.tests.Support.LONG;
import static baton.tests.Support.await;
import static baton.tests.Support.expireSession;
import static baton.tests.Support.inThread;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.ConflictException;
import baton.HandoffException;
import baton.InvalidException;
import baton.LostException;
import baton.NotFoundException;
import baton.Shard;
import baton.ShardConfig;
import baton.ShardGroup;
import baton.ShardOwners;
import baton.ShardWorker;
import baton.Watch;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class ShardTest {
    private static final Shard.Handler IDLE = shard -> shard.awaitStop(LONG);

    /** Reports each shard, and returns only once {@code finish} is complete. */
    private static final class Probe implements Shard.Handler {
        final BlockingQueue<Shard> shards = new LinkedBlockingQueue<>();
        final CompletableFuture<Void> finish =
                new CompletableFuture<Void>().completeOnTimeout(null, 1, TimeUnit.MINUTES);

        @Override
        public void handle(Shard shard) throws InterruptedException {
            shards.add(shard);
            finish.join();
            shard.awaitStop(LONG);
        }

        void finishAndAwaitSuccessor(Shard old) throws InterruptedException {
            finish.complete(null);
            assertTrue(shards.take().token() > old.token());
        }
    }

    private static Throwable failureOf(ShardWorker worker) {
        return assertThrows(ExecutionException.class, worker::await).getCause();
    }

    private static List<String> shardsOf(String key) {
        return Stream.of(1, 64, 20_000)
                .map(count -> ShardOwners.shardOf(key, count))
                .toList();
    }

    @Test
    void theHashMatchesTheDocumentedVectors() {
        assertEquals(List.of("0", "17", "14284"), shardsOf(""));
        assertEquals(List.of("0", "50", "4903"), shardsOf("orders/42"));
        assertEquals(List.of("0", "13", "1028"), shardsOf("Zürich"));
    }

    @Test
    void aHandoffWaitsForTheHandlerWhoseWritesStillWork(Client client) throws Exception {
        ShardGroup group = client.shards("handoff", ShardConfig.count(1));
        Probe probe = new Probe();
        ShardWorker old = group.work(probe);
        Shard shard = probe.shards.take();
        group.work(probe);
        inThread(() -> {
            old.close();
            return null;
        });
        assertTrue(shard.awaitStop(LONG));
        assertThrows(HandoffException.class, shard::check);
        shard.put("checkpoint", "1");
        assertEquals(shard.token(), group.owner("0").orElseThrow().token());
        probe.finishAndAwaitSuccessor(shard);
        old.await();
        assertThrows(LostException.class, () -> shard.put("checkpoint", "2"));
    }

    @Test
    void shardsFollowTheWeightsAndRoutersSeeTheirOwners(Client client, BatonServer server) throws Exception {
        ShardGroup group = client.shards("weights");
        assertTrue(group.configure(ShardConfig.count(64)));
        Watch<ShardOwners> view = group.watch(owners -> {});
        try (Client other = Client.create(server.url())) {
            other.shards("weights").worker().id("a").address("a:1").start(IDLE);
            other.shards("weights").worker().id("b").address("b:1").weight(3).start(IDLE);
            await(() -> group.info().workers().stream()
                    .map(ShardGroup.WorkerInfo::shards)
                    .toList()
                    .equals(List.of(16, 48)));
            ShardOwners.Owner owner = group.ownerOf("orders/42").orElseThrow();
            assertEquals(List.of("50", owner.worker() + ":1"), List.of(owner.shard(), owner.address()));
            await(() -> owner.equals(view.current().ownerOf("orders/42").orElse(null)));
            assertThrows(ConflictException.class, group::delete);
        }
        await(() -> view.current().byShard().isEmpty());
        group.delete();
    }

    @Test
    void aShardIsRevokedAfterTheDrainTimeout(Client client) throws Exception {
        ShardGroup group =
                client.shards("revoked", ShardConfig.names(List.of("eu")).drainTimeout(Duration.ofMillis(100)));
        Probe probe = new Probe();
        ShardWorker worker = group.work(probe);
        Shard shard = probe.shards.take();
        assertTrue(group.drain(worker.id()));
        assertEquals(LostException.Code.REVOKED, shard.whenLost().get().code());
        group.undrain(worker.id());
        probe.finishAndAwaitSuccessor(shard);
    }

    @Test
    void aWorkerRejoinsButRunsOneHandlerPerShard(Client client, BatonServer server) throws Exception {
        ShardGroup group = client.shards("rejoin", ShardConfig.count(1));
        Probe probe = new Probe();
        group.work(probe);
        Shard shard = probe.shards.take();
        expireSession(server, "/v1/shards/get", "{'group':'rejoin'}");
        assertEquals(LostException.Code.SESSION_EXPIRED, shard.whenLost().get().code());
        await(() -> group.owner("0").isPresent());
        assertNull(probe.shards.poll(BRIEF.toMillis(), TimeUnit.MILLISECONDS));
        probe.finishAndAwaitSuccessor(shard);
    }

    @Test
    void aFailedHandlerIsRestarted(Client client) throws Exception {
        BlockingQueue<Long> tokens = new LinkedBlockingQueue<>();
        client.shards("failing", ShardConfig.count(1)).work(shard -> {
            tokens.add(shard.token());
            throw new IllegalStateException("broken");
        });
        assertTrue(tokens.take() < tokens.take());
    }

    @Test
    void aReplacedWorkerEndsWithALoss(Client client, BatonServer server) throws Exception {
        ShardWorker.Builder settings =
                client.shards("replaced", ShardConfig.count(1)).worker().id("a");
        Probe probe = new Probe();
        ShardWorker old = settings.start(probe);
        Shard shard = probe.shards.take();
        assertThrows(ConflictException.class, () -> settings.start(IDLE));
        try (Client other = Client.create(server.url())) {
            other.shards("replaced").worker().id("a").start(probe);
            probe.finishAndAwaitSuccessor(shard);
            assertEquals(LostException.Code.REPLACED, ((LostException) failureOf(old)).code());
        }
    }

    @Test
    void badArgumentsAreRefused(Client client) {
        assertInstanceOf(NotFoundException.class, failureOf(client.shards("bad").work(IDLE)));
        assertInstanceOf(
                InvalidException.class,
                failureOf(client.shards("bad", ShardConfig.count(20_001)).work(IDLE)));
        assertThrows(InvalidException.class, () -> ShardConfig.names(List.of()));
        assertThrows(InvalidException.class, () -> client.shards("bad", ShardConfig.sameShards()));
    }

    @Test
    void aHandlersErrorIsReported(Client client) throws Exception {
        ShardGroup group = client.shards("reported", ShardConfig.count(1));
        group.configure(ShardConfig.count(1));
        group.work(shard -> {
            throw new IllegalStateException("boom");
        });
        await(() ->
                group.failures().stream().anyMatch(failure -> failure.error().contains("boom")));
    }

    @Test
    void aStalledShardIsGivenUpAlthoughItsHandlerHangs(Client client) throws Exception {
        ShardGroup group = client.shards("stalled", ShardConfig.count(1));
        Probe hung = new Probe();
        group.worker().stallTimeout(BRIEF).start(hung);
        assertEquals(
                LostException.Code.TIME_LIMIT,
                hung.shards.take().whenLost().get().code());
        await(() ->
                group.failures().stream().anyMatch(failure -> failure.error().contains("no heartbeat")));
        hung.finish.complete(null);
    }
}
