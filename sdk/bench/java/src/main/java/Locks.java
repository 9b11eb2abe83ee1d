import baton.Client;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Lock;
import io.etcd.jetcd.support.Observers;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;

/** Locks of one client of Baton, etcd or ZooKeeper, by name. */
final class Locks {
    // The benchmark's README explains these values.
    private static final int TTL_SECONDS = 15;
    private static final int ETCD_ATTEMPT_MILLIS = 500;
    private static final int ETCD_RETRY_MILLIS = 100;

    private Locks() {}

    private static Function<String, Callable<AutoCloseable>> batonLocks(String[] urls, boolean waits) {
        Client client = Client.builder()
                .endpoints(urls)
                .ttl(Duration.ofSeconds(TTL_SECONDS))
                .build();
        return name -> (waits ? client.lock(name) : client.lock(name).backgroundRelease())::acquire;
    }

    /** Calls etcd. jetcd has no call timeout, so on its own it would keep waiting for a hung member. */
    private static <T> T etcdCall(boolean failOver, Callable<Future<T>> call) throws Exception {
        if (!failOver) {
            return call.call().get();
        }
        while (true) {
            Future<T> attempt = call.call();
            try {
                return attempt.get(ETCD_ATTEMPT_MILLIS, TimeUnit.MILLISECONDS);
            } catch (TimeoutException error) {
                attempt.cancel(false);
            } catch (ExecutionException error) {
                Thread.sleep(ETCD_RETRY_MILLIS);
            }
        }
    }

    private static Function<String, Callable<AutoCloseable>> etcdLocks(String[] urls) throws Exception {
        boolean failOver = urls.length > 1;
        // jetcd's own retries would back off for 500 ms or more.
        var client = io.etcd.jetcd.Client.builder()
                .endpoints(urls)
                .retryMaxAttempts(0)
                .build();
        long lease = client.getLeaseClient().grant(TTL_SECONDS).get().getID();
        client.getLeaseClient().keepAlive(lease, Observers.observer(response -> {}));
        Lock locks = client.getLockClient();
        return name -> () -> {
            ByteSequence bytes = ByteSequence.from(name, StandardCharsets.UTF_8);
            ByteSequence key =
                    etcdCall(failOver, () -> locks.lock(bytes, lease)).getKey();
            return () -> etcdCall(failOver, () -> locks.unlock(key));
        };
    }

    static Function<String, Callable<AutoCloseable>> connect(String system, String urls) throws Exception {
        return switch (system) {
            case "baton" -> batonLocks(urls.split(","), true);
            case "baton-no-wait" -> batonLocks(urls.split(","), false);
            case "zookeeper" -> CuratorLocks.connect(urls, TTL_SECONDS);
            default -> etcdLocks(urls.split(","));
        };
    }
}
