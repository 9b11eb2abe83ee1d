import baton.Client;
import baton.JobQueue;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.IntFunction;

/** Generates load from threads: Load SYSTEM URL NAME. The benchmark's README describes the input and output. */
final class Load {
    private static final String PAYLOAD = "x".repeat(100);
    private static final LongAdder CALLS = new LongAdder();

    private interface Call {
        void run() throws Exception;
    }

    private Load() {}

    /** Repeats each caller's call in its own thread, until the result is closed. */
    private static AutoCloseable repeat(int concurrency, IntFunction<Call> calls) {
        AtomicBoolean stopped = new AtomicBoolean();
        List<Thread> threads = new ArrayList<>();
        for (int caller = 0; caller < concurrency; caller++) {
            Call call = calls.apply(caller);
            threads.add(new Thread(() -> exitOnFailure(() -> {
                while (!stopped.get()) {
                    call.run();
                    CALLS.increment();
                }
            })));
        }
        threads.forEach(Thread::start);
        return () -> {
            stopped.set(true);
            for (Thread thread : threads) {
                thread.join();
            }
        };
    }

    private static void exitOnFailure(Call call) {
        try {
            call.run();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static void serve(String system, String url, String name) throws Exception {
        // A Baton client connects on first use, so the unused one costs nothing.
        JobQueue queue = Client.builder().endpoints(url).build().queue(name);
        var locks = Locks.connect(system, url);
        IntFunction<Call> cycles = caller -> {
            var lock = locks.apply(name + "/" + caller);
            return () -> lock.call().close();
        };
        AutoCloseable running = () -> {};
        Scanner input = new Scanner(System.in);
        while (input.hasNext()) {
            String command = input.next();
            int concurrency = input.nextInt();
            switch (command) {
                case "work" -> running = queue.work(concurrency, job -> {});
                case "push" -> running = repeat(concurrency, caller -> () -> queue.push(PAYLOAD));
                case "lock" -> running = repeat(concurrency, cycles);
                case "stop" -> running.close();
                default -> {}
            }
            System.out.println(CALLS.sum());
        }
    }

    public static void main(String[] arguments) {
        exitOnFailure(() -> serve(arguments[0], arguments[1], arguments[2]));
        // jetcd's threads would keep the JVM running.
        System.exit(0);
    }
}
