import java.util.Arrays;
import java.util.Scanner;
import java.util.concurrent.Callable;

/** Times lock and unlock: Latency baton|etcd URL NAME. The benchmark's README describes the input and output. */
final class Latency {
    private Latency() {}

    private static void measure(String system, String url, String name) throws Exception {
        Callable<AutoCloseable> lock = Locks.connect(system, url).apply(name);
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
