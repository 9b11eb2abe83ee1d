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
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** More virtual threads wait than the JDK has carriers, so a wait that pinned its carrier would stop them all. */
@ExtendWith(BatonExtension.class)
class VirtualThreadTest {
    private static final int THREADS = 300;

    private final ExecutorService executor = Executors.newVirtualThreadPerTaskExecutor();

    private List<Future<?>> start(int count, Callable<?> task) {
        return Stream.<Future<?>>generate(() -> executor.submit(task))
                .limit(count)
                .toList();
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
