package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;

/** The thread of a worker, candidate or watch, which runs until it is stopped or the client is closed. */
final class Task {
    /** Pause before a background task retries after an error. */
    static final long RETRY_PAUSE = Clock.millis(1000);

    private final Context context;
    private final String name;
    private final CountDownLatch stopping = new CountDownLatch(1);
    private volatile Thread thread;
    private volatile Throwable failure;
    private Call call;

    interface Body {
        void run() throws Exception;
    }

    Task(Context context, String name) {
        this.context = context;
        this.name = name;
    }

    void start(Body body, Context.Stoppable owner) {
        thread = context.threads.create(name, () -> {
            try {
                body.run();
            } catch (Exception | Error e) {
                failure = e;
                Threads.LOG.log(Level.ERROR, "the " + name + " has stopped", e);
            } finally {
                context.forget(owner);
            }
        });
        context.start(owner, thread);
    }

    /** Makes {@link #stop} cancel {@code current}. */
    synchronized Call track(Call current) {
        call = current;
        if (isStopping()) {
            current.cancel();
        }
        return current;
    }

    /** Asks the task to stop. Returns false if it was asked before. */
    synchronized boolean stop() {
        boolean first = !isStopping();
        stopping.countDown();
        if (call != null) {
            call.cancel();
        }
        return first;
    }

    boolean isStopping() {
        return stopping.getCount() == 0;
    }

    /** Sleeps before a retry, unless the task is stopping. */
    void pause() {
        Threads.uninterruptibly(() -> stopping.await(RETRY_PAUSE, TimeUnit.NANOSECONDS));
    }

    void interrupt() {
        thread.interrupt();
    }

    void join() {
        Threads.join(thread, Clock.NEVER);
    }

    /** The wait of a {@code close} method, which a shutdown hook may call. */
    void joinUnlessExiting() {
        context.threads.joinUnlessExiting(thread);
    }

    /** Waits for the thread, and throws what ended it, if anything. */
    void await() throws InterruptedException, ExecutionException {
        thread.join();
        if (failure != null) {
            throw new ExecutionException(failure);
        }
    }
}
