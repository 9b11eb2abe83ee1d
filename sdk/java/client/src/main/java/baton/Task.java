package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** The thread of a worker, candidate or watch, which runs until it is stopped or the client is closed. */
final class Task {
    /** Pause before a background task retries after an error. */
    static final long RETRY_PAUSE = Clock.millis(500);

    final Retries retries;

    private final Context context;
    private final String name;
    private final String description;
    /** Number of threads in {@link #await}. */
    private final AtomicInteger awaiting = new AtomicInteger();

    private final CountDownLatch stopping = new CountDownLatch(1);
    private volatile Scope scope;
    private volatile Thread thread;
    private volatile Throwable failure;
    private Call call;

    interface Body {
        void run() throws Exception;
    }

    Task(Context context, String name) {
        this(context, name, "the " + name);
    }

    Task(Context context, String name, String description) {
        this.context = context;
        this.name = name;
        this.description = description;
        retries = new Retries(context, description);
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
                Threads.LOG.log(Level.WARNING, description + " is stopping: " + cause.getMessage());
            }
            owner.stop().run();
        });
        create(body, () -> {
            scope.end();
            retries.recover();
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
        Threads.LOG.log(Level.ERROR, description + " has stopped", cause);
    }

    /** Returns whether a caller waits for the task's end, and can therefore be told of an error. */
    boolean isAwaited() {
        return awaiting.get() > 0;
    }

    void log(String event, Throwable error) {
        boolean expected = error instanceof BatonException || error instanceof InterruptedException;
        Threads.LOG.log(
                Level.WARNING, description + " " + event + ": " + Threads.describe(error), expected ? null : error);
    }

    /** Runs a loop until it returns, and retries after each error that does not end the task. */
    void supervise(Runnable loop) {
        for (Throwable error = attempt(loop); error != null; error = attempt(loop)) {
            retries.fail(error);
            if (!backOff(error)) {
                return;
            }
        }
    }

    /** Waits for the retry delay after an error, or ends an awaited task with it. Returns whether to retry. */
    boolean backOff(Throwable error) {
        if (isAwaited()) {
            fail(error);
            return false;
        }
        log("has failed, and retries", error);
        pause(retries.delay());
        return !isStopping();
    }

    /** Restarts a loop after an unexpected failure. Returns a BatonException or a repeated failure, or else null. */
    private Throwable attempt(Runnable loop) {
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
        return last[0];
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
        joinUnlessExiting(Clock.NEVER);
    }

    /** Returns false if the deadline passes first. */
    boolean joinUnlessExiting(long deadline) {
        return context.threads.joinUnlessExiting(thread, deadline);
    }

    /** Waits for the thread, and throws what ended it, if anything. */
    void await() throws InterruptedException, ExecutionException {
        await(() -> {});
    }

    /** Like {@link #await()}, and runs {@code onAwaited} once {@link #isAwaited} is true. */
    void await(Runnable onAwaited) throws InterruptedException, ExecutionException {
        awaiting.incrementAndGet();
        try {
            onAwaited.run();
            thread.join();
        } catch (InterruptedException e) {
            if (!isLost()) {
                throw e;
            }
            // The loss has interrupted an enclosing callback, which must not end before the work that is nested in it.
            joinUnlessExiting();
            Thread.currentThread().interrupt();
        } finally {
            awaiting.decrementAndGet();
        }
        if (failure != null) {
            throw new ExecutionException(failure);
        }
    }
}
