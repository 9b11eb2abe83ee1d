import baton.Client;
import baton.JobQueue;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntFunction;

/** Generates load from threads: Load SYSTEM URL NAME. The benchmark's README describes the input and output. */
final class Load {
    private static final String PAYLOAD = "x".repeat(100);
    private static final LongAdder CALLS = new LongAdder();
    private static final long HOLD_NANOS = 100_000;

    interface Call {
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

    static void exitOnFailure(Call call) {
        try {
            call.run();
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    /** Returns each contender's cycle on the shared lock. */
    private static IntFunction<Call> handoffs(List<Callable<AutoCloseable>> contenders) {
        AtomicInteger holder = new AtomicInteger();
        return caller -> () -> {
            AutoCloseable held = contenders.get(caller).call();
            int previous = holder.getAndSet(caller);
            // An empty critical section would hide a second holder.
            LockSupport.parkNanos(HOLD_NANOS);
            if (holder.get() != caller) {
                throw new IllegalStateException("two contenders hold the lock at once");
            }
            held.close();
            if (previous == caller) {
                CALLS.decrement(); // Not a handoff, but repeat() counts every call.
            }
        };
    }

    private static void serve(String system, String url, String name) throws Exception {
        // A Baton client connects on first use, so the unused one costs nothing.
        JobQueue queue = Client.builder().endpoints(url.split(",")).build().queue(name);
        var locks = Locks.connect(system, url);
        IntFunction<Call> cycles = caller -> {
            var lock = locks.apply(name + "/" + caller);
            return () -> lock.call().close();
        };
        List<Callable<AutoCloseable>> contenders = new ArrayList<>();
        AutoCloseable running = () -> {};
        Scanner input = new Scanner(System.in);
        while (input.hasNext()) {
            String command = input.next();
            int concurrency = input.nextInt();
            switch (command) {
                case "work" -> running = queue.work(concurrency, job -> {});
                case "push" -> running = repeat(concurrency, caller -> () -> queue.push(PAYLOAD));
                case "lock" -> running = repeat(concurrency, cycles);
                case "handoff" -> {
                    while (contenders.size() < concurrency) {
                        contenders.add(Locks.connect(system, url).apply(name + "/contended"));
                    }
                    running = repeat(concurrency, handoffs(contenders));
                }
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
