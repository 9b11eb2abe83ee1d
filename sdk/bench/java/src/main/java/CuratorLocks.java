import java.net.URI;
import java.util.concurrent.Callable;
import java.util.function.Function;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

/** Locks on ZooKeeper. A separate class, so that the other clients run without Curator's jars. */
final class CuratorLocks {
    private static final int RETRY_MILLIS = 100;

    private CuratorLocks() {}

    static Function<String, Callable<AutoCloseable>> connect(String url) {
        var client = CuratorFrameworkFactory.builder()
                .connectString(URI.create(url).getAuthority())
                .ensembleTracker(false) // Stays on the given member.
                .retryPolicy(new RetryOneTime(RETRY_MILLIS))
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
