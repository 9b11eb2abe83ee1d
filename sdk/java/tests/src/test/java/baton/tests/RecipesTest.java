package baton.tests;

import static baton.tests.Support.BRIEF;
import static baton.tests.Support.LONG;
import static baton.tests.Support.await;
import static baton.tests.Support.expireSession;
import static baton.tests.Support.inThread;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Barrier;
import baton.Client;
import baton.ExpiringKey;
import baton.Hold;
import baton.Instance;
import baton.InvalidException;
import baton.KeyValue;
import baton.Keys;
import baton.Latch;
import baton.LostException;
import baton.RateLimiter;
import baton.Registration;
import baton.Service;
import baton.Watch;
import baton.Writes;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class RecipesTest {
    @Test
    void aBarrierBlocksUntilItOpens(Client client) throws Exception {
        Barrier barrier = client.barrier("barrier");
        barrier.close();
        FutureTask<Boolean> waiter = inThread(() -> barrier.await(LONG));
        assertFalse(barrier.await(BRIEF));
        assertFalse(barrier.await(Duration.ZERO));
        barrier.open();
        assertTrue(waiter.get());
    }

    @Test
    void anInterruptEndsAWaitOnAStream(Client client) {
        client.barrier("interrupted").close();
        CompletableFuture.delayedExecutor(200, TimeUnit.MILLISECONDS).execute(Thread.currentThread()::interrupt);
        assertThrows(
                InterruptedException.class, () -> client.barrier("interrupted").await());
    }

    @Test
    void aLatchOpensAfterItsDistinctArrivals(Client client) throws Exception {
        Latch latch = client.latch("latch", 2);
        assertEquals(List.of(1, 1), List.of(latch.arrive("a"), latch.arrive("a")));
        assertFalse(latch.await(BRIEF));
        assertEquals(0, latch.arrive());
        latch.await();
        latch.reset();
        assertEquals(1, latch.arrive());
    }

    @Test
    void aCounterKeepsAll64Bits(Client client) {
        client.counter("counter").add(Long.MAX_VALUE);
        assertEquals(Long.MAX_VALUE - 2, client.counter("counter").add(-2));
        assertEquals(Long.MAX_VALUE - 2, client.counter("counter").get());
    }

    @Test
    void aRateLimiterRefusesPermitsBeyondItsBurst(Client client) throws Exception {
        RateLimiter limiter =
                client.rateLimiter("hourly", 1, Duration.ofHours(1)).burst(2);
        assertTrue(limiter.permits(2).tryAcquire());
        assertFalse(limiter.tryAcquire());
        assertFalse(limiter.tryAcquire(LONG));
    }

    @Test
    void aRateLimiterWaitsForTheNextPermit(Client client) throws Exception {
        RateLimiter limiter = client.rateLimiter("quick", 1, Duration.ofMillis(500));
        limiter.acquire();
        assertTrue(limiter.tryAcquire(LONG));
    }

    @Test
    void compareAndSwapWritesOnlyOverTheExpectedValue(Client client) {
        Keys kv = client.kv();
        assertTrue(kv.compareAndSwap("cas", null, "\u00e4"));
        assertFalse(kv.compareAndSwap("cas", null, "b"));
        assertFalse(kv.compareAndSwap("cas", "x", "b"));
        assertTrue(kv.compareAndSwap("cas", "\u00e4", ""));
        assertEquals("", kv.get("cas").orElseThrow().text());
        assertTrue(kv.delete("cas"));
        assertFalse(kv.delete("cas"));
    }

    @Test
    void listReturnsAllPagesOfOnePrefix(Client client) throws Exception {
        List<String> keys =
                IntStream.range(1000, 1600).mapToObj(i -> "page/" + i).toList();
        try (Hold hold = client.lock("pages").acquire()) {
            for (int i = 0; i < keys.size(); i += 100) {
                Writes writes = new Writes().put("page0", "outside");
                keys.subList(i, i + 100).forEach(key -> writes.put(key, "v"));
                hold.write(writes);
            }
        }
        assertEquals(keys, client.kv().list("page/").stream().map(KeyValue::key).toList());
        assertTrue(client.kv().list("").size() > keys.size());
    }

    @Test
    void anExpiredKeyDoesNotAffectItsSuccessor(Client client) throws Exception {
        ExpiringKey first = client.kv().putIfAbsent("expiring", "first", LONG).orElseThrow();
        assertTrue(first.expireIn(client.capabilities().minTtl()));
        await(() -> client.kv().putIfAbsent("expiring", "second", LONG).isPresent());
        assertFalse(first.expireIn(LONG));
        assertFalse(first.delete());
        assertEquals("second", client.kv().get("expiring").orElseThrow().text());
    }

    @Test
    void aConfigurationReloadsEvenIfItsListenerThrows(Client client) throws Exception {
        client.kv().put("config/a", "1");
        try (Watch<Map<String, String>> config = client.config("config/", values -> {
            throw new IllegalStateException();
        })) {
            assertEquals(Map.of("a", "1"), config.current());
            client.kv().put("config/b", "2");
            await(() -> config.current().equals(Map.of("a", "1", "b", "2")));
        }
    }

    @Test
    void aWatchThatCannotStartThrows(Client client) {
        assertThrows(InvalidException.class, () -> client.config("", values -> {}));
    }

    @Test
    void discoveryFollowsARegistration(Client client) throws Exception {
        Service service = client.service("api");
        Instance instance = Instance.at("10.0.0.7:80").withId("a").withWeight(0).withMetadata(Map.of("zone", "z"));
        Watch<List<Instance>> view = service.watch(instances -> {});
        try (Registration registration = service.register(instance)) {
            assertEquals(List.of(instance), service.find());
            registration.drain();
            registration.whenDraining().get();
            await(() -> view.current().equals(List.of(instance.withStatus(Instance.Status.DRAINING))));
        }
        await(() -> view.current().isEmpty());
    }

    @Test
    void aRegistrationReturnsAfterItsSessionExpires(BatonServer server, Client client) throws Exception {
        client.service("restored").register(Instance.at("a:1")).drain();
        client.group("team").join("m", "v");
        expireSession(server, "/v1/group/list", "{'group':'team'}");
        await(() -> client.group("team").members().equals(Map.of("m", "v")));
        await(() -> !client.service("restored").find().isEmpty());
        assertEquals(
                Instance.Status.DRAINING,
                client.service("restored").find().get(0).status());
    }

    @Test
    void aReplacedRegistrationStaysAway(Client client, Client other) throws Exception {
        Registration old =
                client.service("replaced").register(Instance.at("old:1").withId("a"));
        other.service("replaced").register(Instance.at("new:1").withId("a"));
        assertEquals(LostException.Code.REPLACED, old.whenLost().get().code());
        assertThrows(LostException.class, old::drain);
        old.close();
        assertEquals("new:1", client.service("replaced").find().get(0).address());
    }

    @Test
    void capabilitiesListTheFeatures(Client client) {
        assertFalse(client.capabilities().features().isEmpty());
    }
}
