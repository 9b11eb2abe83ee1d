package baton;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Tracks a client's tasks, waiters and running work, and closes the client without releasing a hold that is in use. */
final class Shutdown {
    /** The dismissal of a waiter. */
    static final LostException CLOSING = new LostException(LostException.Code.RELEASED, "the client is closing");

    /** The wait polls, because nothing announces the end of a thread. */
    private static final long POLL_INTERVAL = Clock.millis(100);

    private final Context context;
    private final Set<Loop> workers = new HashSet<>();
    private final Set<Context.Stoppable> watches = new HashSet<>();
    private final Map<Hold, Thread> waiters = new HashMap<>();
    private final Map<Thread, Set<RunningWork>> work = new HashMap<>();
    /** The threads that have called {@link #close}. */
    private final Set<Thread> callers = new HashSet<>();
    /** Has only the thread that keeps the JVM alive. The monitor would wake that thread after each job. */
    private final Waiters keepAlive = new Waiters();

    private boolean keepingAlive;
    private Thread closer;
    private boolean finished;

    /** A worker or candidate, and the time that it may take to stop even if the close timeout is shorter. */
    record Loop(Runnable stop, long patience) {}

    Shutdown(Context context) {
        this.context = context;
    }

    /** Starts the thread of a worker or candidate, which is stopped when the shutdown begins. */
    synchronized void start(Loop worker, Thread thread) {
        refuseIf(closer != null);
        if (!keepingAlive) {
            keepJvmAlive();
        }
        thread.start();
        workers.add(worker);
    }

    /**
     * Keeps the JVM alive until no worker or candidate runs, or the closer takes over. Their own threads are daemons,
     * because a callback that outlasts the close timeout must not prevent the exit.
     */
    private void keepJvmAlive() {
        Thread thread = context.threads.create(
                "keep-alive", () -> Threads.uninterruptibly(() -> keepAlive.await(Clock.NEVER, this::tryEndKeepAlive)));
        thread.setDaemon(false);
        thread.start();
        keepingAlive = true;
    }

    private synchronized boolean tryEndKeepAlive() {
        keepingAlive = closer == null && !workers.isEmpty();
        return !keepingAlive;
    }

    /** Starts the thread of a watch, which is stopped after the running work, because that work may read it. */
    synchronized void start(Context.Stoppable watch, Thread thread) {
        admit();
        thread.start();
        watches.add(watch);
    }

    synchronized void forget(Loop worker) {
        workers.remove(worker);
        keepAlive.wake();
        notifyAll();
    }

    synchronized void forget(Context.Stoppable watch) {
        watches.remove(watch);
    }

    /** Throws during a shutdown, unless the calling thread has running work. */
    synchronized void admit() {
        refuseIf(finished || closer != null && !work.containsKey(Thread.currentThread()));
    }

    synchronized void addWaiter(Hold hold) {
        admit();
        waiters.put(hold, Thread.currentThread());
    }

    /** Unlike an acquisition, the wait for a verdict ends with the shutdown even in running work. */
    synchronized void addResumption(Hold hold) {
        waiters.put(hold, null);
        if (closer != null) {
            hold.dismiss(CLOSING);
        }
    }

    synchronized void removeWaiter(Hold hold) {
        waiters.remove(hold);
    }

    /** Records work of the calling thread. */
    synchronized RunningWork begin(String name, Grant grant, boolean bare) {
        refuseIf(finished);
        RunningWork begun = new RunningWork(this, name, grant, bare);
        work.computeIfAbsent(begun.thread, thread -> new HashSet<>()).add(begun);
        return begun;
    }

    synchronized void end(RunningWork ended) {
        Set<RunningWork> owned = work.get(ended.thread);
        if (owned != null && owned.remove(ended) && owned.isEmpty()) {
            work.remove(ended.thread);
            notifyAll();
        }
    }

    private static void refuseIf(boolean closed) {
        if (closed) {
            throw new ClosedException("the client is closed");
        }
    }

    void close() {
        Thread closing;
        synchronized (this) {
            callers.add(Thread.currentThread());
            if (closer == null) {
                stop();
            }
            closing = closer;
            // The closer waits for these threads, so they must not wait for the closer.
            if (context.threads.includesCurrent() || isBusy(Thread.currentThread())) {
                return;
            }
        }
        context.threads.joinUnlessExiting(closing);
    }

    private void stop() {
        workers.forEach(worker -> worker.stop().run());
        waiters.forEach((hold, thread) -> {
            if (!work.containsKey(thread)) {
                hold.dismiss(CLOSING);
            }
        });
        closer = new Thread(this::finish, "baton-close");
        closer.setDaemon(false);
        closer.start();
        keepAlive.wake();
    }

    private boolean isBusy(Thread thread) {
        return work.getOrDefault(thread, Set.of()).stream().anyMatch(each -> !each.bare || !callers.contains(thread))
                && thread.isAlive()
                && !Threads.isExiting(thread);
    }

    private void finish() {
        long began = Clock.now();
        List<RunningWork> running = Threads.uninterruptibly(() -> awaitWork(began));
        Set<Grant> inUse = grantsUnder(running);
        List<Context.Stoppable> stopped;
        List<RunningWork> remaining = new ArrayList<>();
        synchronized (this) {
            stopped = List.copyOf(watches);
            work.values().forEach(remaining::addAll);
        }
        stopped.forEach(watch -> watch.stop().run());
        // These holds are about to be released, so they enclose nothing that their threads do later.
        remaining.stream()
                .filter(each -> each.grant != null && !inUse.contains(each.grant))
                .forEach(each -> each.grant.scope.end());
        context.closeSession(inUse);
        if (running.isEmpty()) {
            stopped.forEach(watch -> watch.join().run());
        } else {
            List<String> names =
                    running.stream().map(each -> each.name).sorted().toList();
            Threads.LOG.log(Level.WARNING, "close() timed out, so the holds of this work will expire: " + names);
        }
        context.transport.close();
        context.threads.close(running.isEmpty());
    }

    /** Waits for the workers and the running work, and returns the work that has outlasted the timeout. */
    private synchronized List<RunningWork> awaitWork(long began) throws InterruptedException {
        while (true) {
            long timeout = workers.stream().mapToLong(Loop::patience).reduce(context.settings.closeTimeout, Math::max);
            long left = timeout - (Clock.now() - began);
            if (left <= 0 || workers.isEmpty() && work.keySet().stream().noneMatch(this::isBusy)) {
                finished = true;
                return work.keySet().stream()
                        .filter(this::isBusy)
                        .flatMap(thread -> work.get(thread).stream())
                        .toList();
            }
            TimeUnit.NANOSECONDS.timedWait(this, Math.min(left, POLL_INTERVAL));
        }
    }

    /** Returns the grants of the work, and those that enclose it in other threads. */
    private static Set<Grant> grantsUnder(List<RunningWork> running) {
        Set<Grant> grants = new HashSet<>();
        for (RunningWork each : running) {
            if (each.grant != null && grants.add(each.grant)) {
                each.grant.scope.enclosing().stream()
                        .filter(scope -> scope.grant != null)
                        .forEach(scope -> grants.add(scope.grant));
            }
        }
        return grants;
    }
}
