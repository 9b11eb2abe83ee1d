import baton.Client;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Lock;
import io.etcd.jetcd.support.Observers;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.function.Function;

/** Locks of one client of Baton, etcd or ZooKeeper, by name. */
final class Locks {
    private static final int TTL_SECONDS = 60;

    private Locks() {}

    private static Function<String, Callable<AutoCloseable>> batonLocks(String url) {
        Client client = Client.builder()
                .endpoints(url)
                .ttl(Duration.ofSeconds(TTL_SECONDS))
                .build();
        return name -> client.lock(name)::acquire;
    }

    private static Function<String, Callable<AutoCloseable>> etcdLocks(String url) throws Exception {
        var client = io.etcd.jetcd.Client.builder().endpoints(url).build();
        long lease = client.getLeaseClient().grant(TTL_SECONDS).get().getID();
        client.getLeaseClient().keepAlive(lease, Observers.observer(response -> {}));
        Lock locks = client.getLockClient();
        return name -> () -> {
            ByteSequence bytes = ByteSequence.from(name, StandardCharsets.UTF_8);
            ByteSequence key = locks.lock(bytes, lease).get().getKey();
            return () -> locks.unlock(key).get();
        };
    }

    static Function<String, Callable<AutoCloseable>> connect(String system, String url) throws Exception {
        return switch (system) {
            case "baton" -> batonLocks(url);
            case "zookeeper" -> CuratorLocks.connect(url);
            default -> etcdLocks(url);
        };
    }
}
