import java.util.concurrent.Callable;
import java.util.function.Function;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/** Locks on ZooKeeper. A separate class, so that the other clients run without Curator's jars. */
final class CuratorLocks {
    private static final int RETRY_MILLIS = 100;

    private CuratorLocks() {}

    static Function<String, Callable<AutoCloseable>> connect(String urls, int ttlSeconds) {
        var client = CuratorFrameworkFactory.builder()
                .connectString(urls.replace("http://", ""))
                .sessionTimeoutMs(1000 * ttlSeconds)
                .ensembleTracker(false) // Stays on the given members.
                .retryPolicy(new RetryForever(RETRY_MILLIS))
                .build();
        client.start();
        return name -> {
            var mutex = new InterProcessMutex(client, "/" + name);
            return () -> {
                mutex.acquire();
                return mutex::release;
            };
        };
    }
}
