package baton;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** The threads of one client. Each starts on first use, and only {@link Shutdown} has any that are not daemons. */
final class Threads {
    static final System.Logger LOG = new SafeLogger(System.getLogger("baton"));

    /** Limits how long {@link #close} waits for a thread that is stuck in a callback. */
    private static final long JOIN_TIMEOUT = Clock.millis(5000);

    private static final long EXIT_CHECK_INTERVAL = Clock.millis(500);

    private static final int CLEANUPS_MAX = 8;

    private final Set<Thread> threads = ConcurrentHashMap.newKeySet();
    private final Supervisor supervisor;
    private final ScheduledThreadPoolExecutor timer =
            new ScheduledThreadPoolExecutor(1, new ThreadPoolExecutor.DiscardPolicy());
    private final ExecutorService background = pool("background", 1);
    private final ThreadPoolExecutor cleanups = pool("cleanup", CLEANUPS_MAX);
    private final ExecutorService listeners = pool("listeners", 1);
    private final ExecutorService requests = elasticPool("request");
    private final ExecutorService signals = elasticPool("signal");

    Threads(Supervisor supervisor) {
        this.supervisor = supervisor;
        timer.setRemoveOnCancelPolicy(true);
        staff(timer, "timer");
        cleanups.setKeepAliveTime(1, TimeUnit.SECONDS);
        cleanups.allowCoreThreadTimeOut(true);
    }

    /** Returns a task that restarts {@code task} after a failure. It must be safe to run {@code task} again. */
    Runnable supervised(Runnable task) {
        return () -> supervisor.run(task);
    }

    /** Returns a thread that has not been started. */
    Thread create(String name, Runnable task) {
        threads.removeIf(thread -> thread.getState() == Thread.State.TERMINATED);
        Thread thread = new Thread(task, "baton-" + name);
        thread.setDaemon(true);
        threads.add(thread);
        return thread;
    }

    /** Returns a fixed pool. After its shutdown, tasks run in the calling thread, so that no signal is dropped. */
    ThreadPoolExecutor pool(String name, int size) {
        ThreadPoolExecutor pool = new ThreadPoolExecutor(
                size, size, 0, TimeUnit.SECONDS, new LinkedBlockingQueue<>(), (task, closed) -> task.run());
        staff(pool, name);
        return pool;
    }

    /** Returns a pool in which no task waits for another. */
    private ExecutorService elasticPool(String name) {
        return new ThreadPoolExecutor(
                0,
                Integer.MAX_VALUE,
                1,
                TimeUnit.SECONDS,
                new SynchronousQueue<>(),
                task -> create(name, task),
                (task, closed) -> task.run());
    }

    /** A full heap can kill a pool's idle thread and prevent its replacement, which would strand the queued tasks. */
    private void staff(ThreadPoolExecutor pool, String name) {
        Runnable replace = supervised(pool::prestartCoreThread);
        pool.setThreadFactory(task -> {
            Thread thread = create(name, task);
            thread.setUncaughtExceptionHandler((dying, failure) -> {
                replace.run();
                LOG.log(System.Logger.Level.ERROR, dying.getName() + " has failed, and is replaced", failure);
            });
            return thread;
        });
    }

    /** Runs a task after a delay. The task must not block, because the timer also signals losses. */
    ScheduledFuture<?> schedule(long nanos, Runnable task) {
        return timer.schedule(supervised(task), nanos, TimeUnit.NANOSECONDS);
    }

    /** Runs a task that makes calls, such as the recovery of a registration. */
    void background(Runnable task) {
        background.execute(supervised(task));
    }

    /** Runs a call that nobody waits for. */
    void cleanUp(Runnable task) {
        cleanups.execute(supervised(task));
    }

    /** Runs a task that sends a request, without waiting for other tasks. */
    void request(Runnable task) {
        requests.execute(task);
    }

    /** Runs the application's reaction to a signal. Virtual threads could wait for a carrier past the stop margin. */
    void signal(Runnable reaction) {
        signals.execute(() -> {
            try {
                reaction.run();
            } finally {
                Scope.leaveAll();
            }
        });
    }

    /** Completes a future in another thread, where its dependent actions then run. */
    <T> void complete(CompletableFuture<T> future, T value) {
        if (!future.isDone()) {
            signal(supervised(() -> future.complete(value)));
        }
    }

    /** Calls listeners and hooks in order, in a thread of their own, so that a slow one delays no loss signal. */
    void report(Runnable listener) {
        listeners.execute(() -> shielded(listener));
    }

    /** Calls a listener or a hook, and logs its failure. */
    static void shielded(Runnable listener) {
        try {
            listener.run();
        } catch (Throwable e) {
            LOG.log(System.Logger.Level.ERROR, "a listener or a hook has failed", e);
        }
    }

    void close(boolean join) {
        timer.shutdownNow();
        background.shutdown();
        cleanups.shutdown();
        requests.shutdown();
        signals.shutdown();
        listeners.shutdown();
        long deadline = Clock.after(join ? JOIN_TIMEOUT : 0);
        threads.forEach(thread -> join(thread, deadline));
    }

    /** Stops {@link #close} from waiting for a thread that may never end. */
    void forget(Thread thread) {
        threads.remove(thread);
    }

    boolean includesCurrent() {
        return threads.contains(Thread.currentThread());
    }

    /**
     * Like {@link #join}, but gives up once a callback has called {@link System#exit}. That call never returns, and
     * waits for the shutdown hooks, so a hook that waited for the callback would keep the JVM and its holds alive.
     * Returns false if the deadline passes first.
     */
    boolean joinUnlessExiting(Thread thread, long deadline) {
        do {
            if (Clock.until(deadline) <= 0) {
                return false;
            }
            join(thread, Math.min(deadline, Clock.after(EXIT_CHECK_INTERVAL)));
        } while (thread.isAlive()
                && thread != Thread.currentThread()
                && threads.stream().noneMatch(Threads::isExiting));
        return true;
    }

    /** Returns the class and the message of an application's exception, whose methods may throw. */
    static String describe(Throwable error) {
        try {
            return Arguments.description(error.toString());
        } catch (Throwable e) {
            return error.getClass().getName() + ", whose message cannot be printed";
        }
    }

    static boolean isExiting(Thread thread) {
        return Stream.of(thread.getStackTrace())
                .anyMatch(frame -> frame.getClassName().equals("java.lang.Runtime")
                        && frame.getMethodName().equals("exit"));
    }

    /** Waits for a thread to end, unless it is the calling thread. */
    static void join(Thread thread, long deadline) {
        if (thread != Thread.currentThread()) {
            uninterruptibly(() -> {
                TimeUnit.NANOSECONDS.timedJoin(thread, Clock.until(deadline));
                return null;
            });
        }
    }

    /** An operation that can be repeated after an interrupt. */
    interface Blocking<T> {
        T run() throws InterruptedException;
    }

    /** Runs an operation to its end, and keeps the thread's interrupt status. */
    static <T> T uninterruptibly(Blocking<T> operation) {
        boolean interrupted = Thread.interrupted();
        try {
            while (true) {
                try {
                    return operation.run();
                } catch (InterruptedException e) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
