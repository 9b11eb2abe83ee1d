package baton.tests;

import baton.Client;
import baton.KeyWatch;
import baton.junit.BatonExtension;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** More virtual threads wait than JDK 21 has carriers. {@code sdk/check-runtimes} runs these tests on that JDK. */
@Tag("jdk21")
@ExtendWith(BatonExtension.class)
class VirtualThreadTest {
    private static final int THREADS = 300;

    private static List<Future<?>> start(int count, Callable<?> task) throws ReflectiveOperationException {
        // The tests are compiled for Java 17.
        ExecutorService executor = (ExecutorService)
                Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
        List<Future<?>> tasks = new ArrayList<>();
        while (tasks.size() < count) {
            tasks.add(executor.submit(task));
        }
        return tasks;
    }

    private static void join(List<Future<?>> tasks) throws Exception {
        for (Future<?> task : tasks) {
            task.get();
        }
    }

    @Test
    void waitersTakeTurnsOnALock(Client client) throws Exception {
        List<Future<?>> waiters = new ArrayList<>();
        client.lock("orders").run(first -> {
            waiters.addAll(start(THREADS, () -> client.lock("orders").call(hold -> hold.put("order", "paid"))));
            Support.await(() -> client.lock("orders").status().waiters().size() == THREADS);
        });
        join(waiters);
    }

    @Test
    void readersOfAWatchLeaveACarrierForTheWriter(Client client) throws Exception {
        try (KeyWatch watch = client.kv().watch("key")) {
            List<Future<?>> readers = start(THREADS, watch::take);
            join(start(THREADS, () -> client.kv().put("key", "value")));
            join(readers);
        }
    }
}
