package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;

/** The thread of a worker, candidate or watch, which runs until it is stopped or the client is closed. */
final class Task {
    /** Pause before a background task retries after an error. */
    static final long RETRY_PAUSE = Clock.millis(500);

    private final Context context;
    private final String name;
    private final CountDownLatch stopping = new CountDownLatch(1);
    private volatile Scope scope;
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

    /** Starts a watch. */
    void start(Body body, Context.Stoppable owner) {
        create(body, () -> context.shutdown.forget(owner));
        context.shutdown.start(owner, thread);
    }

    /** Starts a worker or candidate. If a hold that encloses the caller is lost, the task stops with that loss. */
    void start(Body body, Shutdown.Loop owner) {
        scope = new Scope(context, "the " + name, null, cause -> {
            if (failure == null) {
                failure = cause;
                Threads.LOG.log(Level.WARNING, "the " + name + " is stopping: " + cause.getMessage());
            }
            owner.stop().run();
        });
        create(body, () -> {
            scope.end();
            context.shutdown.forget(owner);
        });
        scope.attach();
        try {
            scope.loss();
            context.shutdown.start(owner, thread);
        } catch (ClosedException e) {
            scope.end();
            throw e;
        }
    }

    private void create(Body body, Runnable atEnd) {
        thread = context.threads.create(name, () -> {
            try {
                body.run();
            } catch (Exception | Error e) {
                fail(e);
            } finally {
                atEnd.run();
            }
        });
    }

    /** Records why the task ends, for {@link #await}. */
    void fail(Throwable cause) {
        failure = cause;
        Threads.LOG.log(Level.ERROR, "the " + name + " has stopped", cause);
    }

    /** Runs a loop, and restarts it after an unexpected failure. A BatonException or repeated failures end it. */
    void supervise(Runnable loop) {
        Throwable[] last = {null};
        Runnable attempt = () -> {
            try {
                loop.run();
                last[0] = null;
            } catch (Throwable e) {
                last[0] = e;
                if (!(e instanceof BatonException)) {
                    throw e;
                }
            }
        };
        context.threads.supervised(attempt).run();
        if (last[0] != null) {
            fail(last[0]);
        }
    }

    /** Nests the calling thread's next term, job or shard in this task, and not in a hold that the last one left. */
    void enter() {
        scope.enter();
    }

    /** Returns whether a hold that encloses this task is lost. */
    boolean isLost() {
        return scope.loss() != null;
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
        pause(RETRY_PAUSE);
    }

    void pause(long nanos) {
        Threads.uninterruptibly(() -> stopping.await(nanos, TimeUnit.NANOSECONDS));
    }

    void interrupt() {
        thread.interrupt();
    }

    boolean hasEnded() {
        return !thread.isAlive();
    }

    boolean isCurrentThread() {
        return thread == Thread.currentThread();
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
        try {
            thread.join();
        } catch (InterruptedException e) {
            if (!isLost()) {
                throw e;
            }
            // The loss has interrupted an enclosing callback, which must not end before the work that is nested in it.
            joinUnlessExiting();
            Thread.currentThread().interrupt();
        }
        if (failure != null) {
            throw new ExecutionException(failure);
        }
    }
}
