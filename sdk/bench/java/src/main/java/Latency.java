import baton.Client;
import baton.DistributedLock;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Lock;
import io.etcd.jetcd.support.Observers;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Scanner;
import java.util.concurrent.Callable;

/** Times lock and unlock: Latency baton|etcd URL NAME. The benchmark's README describes the input and output. */
final class Latency {
    private static final int TTL_SECONDS = 60;

    private Latency() {}

    private static Callable<AutoCloseable> batonLock(String url, String name) {
        Client client = Client.builder()
                .endpoints(url)
                .ttl(Duration.ofSeconds(TTL_SECONDS))
                .build();
        DistributedLock lock = client.lock(name);
        return lock::acquire;
    }

    private static Callable<AutoCloseable> etcdLock(String url, String name) throws Exception {
        var client = io.etcd.jetcd.Client.builder().endpoints(url).build();
        long lease = client.getLeaseClient().grant(TTL_SECONDS).get().getID();
        client.getLeaseClient().keepAlive(lease, Observers.observer(response -> {}));
        Lock locks = client.getLockClient();
        ByteSequence bytes = ByteSequence.from(name, StandardCharsets.UTF_8);
        return () -> {
            ByteSequence key = locks.lock(bytes, lease).get().getKey();
            return () -> locks.unlock(key).get();
        };
    }

    private static void measure(String system, String url, String name) throws Exception {
        Callable<AutoCloseable> lock = system.equals("baton") ? batonLock(url, name) : etcdLock(url, name);
        Scanner input = new Scanner(System.in);
        while (input.hasNextInt()) {
            long[] nanoseconds = new long[2 * input.nextInt()];
            for (int i = 0; i < nanoseconds.length; i += 2) {
                long start = System.nanoTime();
                AutoCloseable held = lock.call();
                long locked = System.nanoTime();
                held.close();
                nanoseconds[i + 1] = System.nanoTime() - locked;
                nanoseconds[i] = locked - start;
            }
            System.out.println(Arrays.toString(nanoseconds));
        }
    }

    public static void main(String[] arguments) {
        // Exits explicitly, because jetcd's threads would keep the JVM running.
        try {
            measure(arguments[0], arguments[1], arguments[2]);
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
