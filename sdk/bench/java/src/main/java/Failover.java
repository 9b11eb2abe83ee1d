import java.util.Scanner;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLongArray;

/**
 * Times an outage: Failover SYSTEM URL,URL,URL NAME. Prints a line after the warm-up, and expects a
 * line after the fault. Then prints a JSON array of each client's longest gap, in nanoseconds.
 */
final class Failover {
    private static final int CLIENTS = 9;
    private static final int PAUSE_MILLIS = 50;
    private static final int WARMUP_CYCLES = 30;
    private static final int RECOVERY_CYCLES = 3;

    private Failover() {}

    /** Waits until every client has completed this many more cycles. */
    private static void await(Semaphore[] completed, int cycles) throws Exception {
        for (Semaphore client : completed) {
            client.drainPermits();
        }
        for (Semaphore client : completed) {
            if (!client.tryAcquire(cycles, 1, TimeUnit.MINUTES)) {
                throw new TimeoutException("a client did not complete " + cycles + " lock cycles in a minute");
            }
        }
    }

    private static void measure(String system, String urls, String name) throws Exception {
        Semaphore[] completed = new Semaphore[CLIENTS];
        AtomicLongArray gaps = new AtomicLongArray(CLIENTS);
        for (int i = 0; i < CLIENTS; i++) {
            int client = i;
            completed[client] = new Semaphore(0);
            var lock = Locks.connect(system, urls).apply(name + "/" + client);
            Load.Call cycles = () -> {
                while (true) {
                    long start = System.nanoTime();
                    Thread.sleep(PAUSE_MILLIS);
                    lock.call().close();
                    gaps.accumulateAndGet(client, System.nanoTime() - start, Math::max);
                    completed[client].release();
                }
            };
            new Thread(() -> Load.exitOnFailure(cycles)).start();
        }
        await(completed, WARMUP_CYCLES);
        for (int client = 0; client < CLIENTS; client++) {
            gaps.set(client, 0);
        }
        System.out.println("ready");
        new Scanner(System.in).nextLine();
        await(completed, RECOVERY_CYCLES);
        System.out.println(gaps);
    }

    public static void main(String[] arguments) {
        Load.exitOnFailure(() -> measure(arguments[0], arguments[1], arguments[2]));
        System.exit(0);
    }
}
