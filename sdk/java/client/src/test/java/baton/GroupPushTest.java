package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.response;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;

class GroupPushTest {
    private static final String TWO_JOBS = response(200, "{'jobs':[{'id':'x'},{'id':'y'}]}");

    /** Returns the IDs or error reasons of overlapping pushes. Alone, a job gets its key as ID. */
    private static List<String> push(String batchResponse, String... keys) throws Exception {
        Semaphore unblocked = new Semaphore(0);
        try (MockServer server = new MockServer(request -> {
                    unblocked.acquireUninterruptibly();
                    unblocked.release();
                    String alone = response(200, "{'id':'" + request.body().text("key") + "'}");
                    return request.path().endsWith("push-all") ? batchResponse : alone;
                });
                Client client = clientOf(server).build()) {
            List<FutureTask<JobQueue.Pushed>> pushes = new ArrayList<>();
            for (String key : keys) {
                NewJob job = NewJob.of("").group("g").key(key);
                FutureTask<JobQueue.Pushed> push =
                        new FutureTask<>(() -> client.queue("q").push(job));
                Thread thread = new Thread(push);
                thread.start();
                while (pushes.isEmpty()
                        ? !unblocked.hasQueuedThreads()
                        : !(LockSupport.getBlocker(thread) instanceof Waiters)) {
                    Thread.sleep(1);
                }
                pushes.add(push);
            }
            unblocked.release();
            List<String> results = new ArrayList<>();
            for (FutureTask<JobQueue.Pushed> push : pushes) {
                try {
                    results.add(push.get().id());
                } catch (ExecutionException e) {
                    results.add(((BatonException) e.getCause()).reason());
                }
            }
            return results;
        }
    }

    @Test
    void waitingPushesShareARequestUpToARepeatedKey() throws Exception {
        assertEquals(List.of("a", "x", "y", "b"), push(TWO_JOBS, "a", "b", "c", "b"));
    }

    @Test
    void thePushesOfARefusedBatchAreSentAlone() throws Exception {
        assertEquals(List.of("a", "b", "c"), push(error("QUEUE_FULL"), "a", "b", "c"));
    }

    @Test
    void thePushesOfABatchThatMayHaveAppliedAreNotSentAlone() throws Exception {
        assertEquals(List.of("a", "PARTLY_APPLIED", "PARTLY_APPLIED"), push(error("PARTLY_APPLIED"), "a", "b", "c"));
    }
}
