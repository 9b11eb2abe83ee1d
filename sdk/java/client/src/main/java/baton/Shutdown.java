package baton;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Tracks a client's tasks, waiters and running work, and closes the client without releasing a hold that is in use. */
final class Shutdown {
    /** The dismissal of a waiter or a bare hold. */
    static final LostException CLOSING = new LostException(LostException.Code.RELEASED, "the client is closing");

    /** The wait polls, because nothing announces a call of {@link System#exit}. */
    private static final long POLL_INTERVAL = Clock.millis(100);

    private final Context context;
    private final Set<Loop> workers = new HashSet<>();
    private final Set<Context.Stoppable> watches = new HashSet<>();
    private final Map<HoldState, Thread> waiters = new HashMap<>();
    private final Map<Thread, Set<RunningWork>> work = new HashMap<>();
    /** The holds that the application releases itself. */
    private final Set<HoldState> bare = new HashSet<>();
    /** Has only the thread that keeps the JVM alive. The monitor would wake that thread after each job. */
    private final Waiters keepAlive = new Waiters();

    private boolean keepingAlive;
    private Thread closer;
    private boolean runsOver;
    private boolean releasesBareHolds;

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
        refuseIf(runsOver || closer != null && !work.containsKey(Thread.currentThread()));
    }

    synchronized void addWaiter(HoldState hold) {
        admit();
        waiters.put(hold, Thread.currentThread());
    }

    /** Unlike an acquisition, the wait for a verdict ends with the shutdown even in running work. */
    synchronized void addResumption(HoldState hold) {
        waiters.put(hold, null);
        if (closer != null) {
            hold.dismiss(CLOSING);
        }
    }

    synchronized void removeWaiter(HoldState hold) {
        waiters.remove(hold);
    }

    /** Records work of the calling thread. */
    synchronized RunningWork begin(String name, GrantState grant) {
        refuseIf(runsOver);
        RunningWork begun = new RunningWork(this, name, grant);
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

    synchronized void addBare(HoldState hold) {
        refuseIf(runsOver);
        bare.add(hold);
    }

    synchronized void removeBare(HoldState hold) {
        if (bare.remove(hold) && runsOver) {
            notifyAll();
        }
    }

    /** Lets {@link #close} release the bare holds. Only a test fixture knows that they are not in use. */
    synchronized void forgetBareHolds() {
        releasesBareHolds = true;
    }

    private static void refuseIf(boolean closed) {
        if (closed) {
            throw new ClosedException("the client is closed");
        }
    }

    void close() {
        Thread closing;
        synchronized (this) {
            if (closer == null) {
                stop();
            }
            closing = closer;
            // The closer waits for these threads, so they must not wait for the closer.
            if (context.threads.includesCurrent() || work.containsKey(Thread.currentThread())) {
                return;
            }
        }
        context.threads.joinUnlessExiting(closing, Clock.NEVER);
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

    private void finish() {
        long began = Clock.now();
        Threads.uninterruptibly(() -> awaitRuns(began));
        long due = Clock.after(Math.min(signalBareHolds(), timeLeft(began)));
        Threads.uninterruptibly(() -> awaitReleases(due));
        List<Context.Stoppable> stopped;
        List<RunningWork> running;
        List<HoldState> unreleased;
        synchronized (this) {
            stopped = List.copyOf(watches);
            running = work.values().stream().flatMap(Set::stream).toList();
            unreleased = bareInUse().toList();
            // A thread's later calls fail because the client is closed, and not because of these holds.
            bare.forEach(hold -> hold.scope.end());
        }
        stopped.forEach(watch -> watch.stop().run());
        Stream<GrantState> underRuns =
                running.stream().map(each -> each.grant).filter(grant -> grant != null && grant.isInUse());
        context.closeSession(Stream.concat(underRuns, unreleased.stream()).collect(Collectors.toSet()));
        warnOf(running, unreleased);
        if (running.isEmpty()) {
            stopped.forEach(watch -> watch.join().run());
        }
        context.transport.close();
        context.threads.close(running.isEmpty());
    }

    private synchronized long timeLeft(long began) {
        long timeout = workers.stream().mapToLong(Loop::patience).reduce(context.settings.closeTimeout, Math::max);
        return Math.max(0, timeout - (Clock.now() - began));
    }

    /** Waits for the workers and the running work, except for work that is in {@link System#exit} and never ends. */
    private synchronized Void awaitRuns(long began) throws InterruptedException {
        while (timeLeft(began) > 0
                && !(workers.isEmpty() && work.keySet().stream().allMatch(Threads::isExiting))) {
            TimeUnit.NANOSECONDS.timedWait(this, Math.min(timeLeft(began), POLL_INTERVAL));
        }
        runsOver = true;
        return null;
    }

    /** Fails the remaining waiters, and signals the holds that the runs may have relied on. Returns their margin. */
    private synchronized long signalBareHolds() {
        waiters.keySet().forEach(hold -> hold.dismiss(CLOSING));
        List<HoldState> unreleased = bareInUse().toList();
        unreleased.forEach(hold -> hold.dismiss(CLOSING));
        return unreleased.stream().mapToLong(hold -> hold.session.stopMargin).reduce(0, Math::max);
    }

    private synchronized Void awaitReleases(long due) throws InterruptedException {
        while (Clock.until(due) > 0 && bareInUse().findAny().isPresent()) {
            TimeUnit.NANOSECONDS.timedWait(this, Clock.until(due));
        }
        return null;
    }

    private Stream<HoldState> bareInUse() {
        return releasesBareHolds ? Stream.empty() : bare.stream().filter(HoldState::isInUse);
    }

    private static void warnOf(List<RunningWork> running, List<HoldState> unreleased) {
        String names = Stream.concat(
                        running.stream().map(each -> each.name),
                        unreleased.stream().map(String::valueOf))
                .distinct()
                .sorted()
                .collect(Collectors.joining(", "));
        if (!names.isEmpty()) {
            Threads.LOG.log(Level.WARNING, "close() leaves these to expire, because they are still in use: " + names);
        }
    }
}
