package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class ShardSyncTest {
    @Test
    void anOwnershipExpiresWithoutSyncsAndItsReleaseIsRetried() throws Exception {
        String granted = "{'shards':[{'shard':'0','fencing_token':'7'}],'version':'1','is_member':true,'safe_ms':3000}";
        AtomicInteger syncs = new AtomicInteger();
        CountDownLatch releases = new CountDownLatch(2);
        BlockingQueue<Shard> shards = new LinkedBlockingQueue<>();
        try (MockServer server = new MockServer(request -> switch (request.path()) {
                    case "/v1/session/open" -> response(200, "{'session':'1','ttl_ms':600000,'safe_ms':600000}");
                    case "/v1/session/watch" -> MockServer.stream("{}");
                    case "/v1/session/acquire" -> response(200, "{'state':'HELD','fencing_token':'5'}");
                    case "/v1/shards/sync" -> {
                        if (syncs.getAndIncrement() == 0) {
                            yield response(200, granted);
                        }
                        yield error(releases.getCount() == 0 ? "PERMISSION_DENIED" : "OVERLOADED");
                    }
                    case "/v1/shards/release" -> {
                        releases.countDown();
                        yield releases.getCount() > 0 ? error("INTERNAL") : response(200, "{}");
                    }
                    default -> response(200, "{}");
                });
                Client client = clientOf(server).build()) {
            client.shards("g").work(shard -> {
                shards.add(shard);
                new CountDownLatch(1).await();
            });
            assertEquals(
                    LostException.Code.RENEWAL_FAILED,
                    shards.take().whenLost().get().code());
            releases.await();
            assertNull(shards.poll());
        }
    }

    @Test
    void syncsContinueWhileAHandlerThreadIsSlowToStart() throws Exception {
        String granted = "{'shards':[{'shard':'0','fencing_token':'7'}],'is_member':true,'safe_ms':600000}";
        AtomicInteger syncs = new AtomicInteger();
        CompletableFuture<Void> syncedAgain = new CompletableFuture<>();
        // The thread that creates another one computes its inherited values.
        InheritableThreadLocal<String> slowStart = new InheritableThreadLocal<>() {
            @Override
            protected String childValue(String value) {
                if (StackWalker.getInstance().walk(frames -> frames.anyMatch(ShardSyncTest::startsHandler))) {
                    syncedAgain.join();
                }
                return value;
            }
        };
        CompletableFuture<Boolean> hadSynced = new CompletableFuture<>();
        slowStart.set("");
        try (MockServer server = new MockServer(request -> switch (request.path()) {
                    case "/v1/session/open" -> response(200, "{'session':'1','ttl_ms':600000,'safe_ms':600000}");
                    case "/v1/session/watch" -> MockServer.stream("{}");
                    case "/v1/session/acquire" -> response(200, "{'state':'HELD','fencing_token':'5'}");
                    case "/v1/session/release" -> MockServer.released(request);
                    case "/v1/shards/sync" -> {
                        if (syncs.getAndIncrement() == 0) {
                            yield response(200, granted);
                        }
                        syncedAgain.complete(null);
                        yield error(hadSynced.isDone() ? "PERMISSION_DENIED" : "OVERLOADED");
                    }
                    default -> response(200, "{}");
                });
                Client client = clientOf(server).build()) {
            client.shards("g").work(shard -> hadSynced.complete(syncedAgain.isDone()));
            assertTrue(hadSynced.get());
        } finally {
            slowStart.remove();
        }
    }

    private static boolean startsHandler(StackWalker.StackFrame frame) {
        return frame.getClassName().equals(ShardWorker.class.getName())
                && frame.getMethodName().equals("start");
    }
}
