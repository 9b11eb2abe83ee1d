package baton;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;

/** The state that all objects of one client share. */
final class Context {
    final Settings settings;
    final Threads threads = new Threads();
    final Transport transport;

    private final ReentrantLock opening = new ReentrantLock();
    private final Set<Stoppable> tasks = new HashSet<>();
    private volatile Session session;
    private Thread closer;
    private boolean sessionsClosed;

    /** The two steps that end a task. They are separate so that the grace periods of all workers overlap. */
    record Stoppable(Runnable stop, Runnable join) {}

    Context(Settings settings) {
        this.settings = settings;
        transport = new Transport(settings, threads);
    }

    /** Returns the current session, after opening one if there is none or the last one has ended. */
    Session session(long deadline) throws InterruptedException {
        Session current = session;
        if (current != null && current.loss() == null) {
            return current;
        } else if (!opening.tryLock(Clock.until(deadline), TimeUnit.NANOSECONDS)) {
            throw transport.unavailable("");
        }
        try {
            if (session == null || session.loss() != null) {
                Call call = Session.openCall(TimeUnit.NANOSECONDS.toMillis(settings.ttl), settings.label(), deadline);
                checkSessionsOpen();
                adopt(Session.open(call, transport, threads));
            }
            return session;
        } finally {
            opening.unlock();
        }
    }

    private synchronized void adopt(Session opened) {
        if (sessionsClosed) {
            opened.close();
        }
        checkSessionsOpen();
        session = opened;
    }

    private synchronized void checkSessionsOpen() {
        if (sessionsClosed) {
            throw new ClosedException("the client is closed");
        }
    }

    /** Starts the thread of a task that {@link #close} ends while the session is still alive. */
    synchronized void start(Stoppable task, Thread thread) {
        if (closer != null) {
            throw new ClosedException("the client is closed");
        }
        tasks.add(task);
        thread.start();
    }

    synchronized void forget(Stoppable task) {
        tasks.remove(task);
    }

    void close() {
        Thread closing = beginClosing();
        // The closer waits for the client's threads, so they must not wait for the closer.
        if (!threads.includesCurrent()) {
            threads.joinUnlessExiting(closing);
        }
    }

    private synchronized Thread beginClosing() {
        if (closer == null) {
            List<Stoppable> running = List.copyOf(tasks);
            running.forEach(task -> task.stop().run());
            closer = new Thread(() -> finishClosing(running), "baton-close");
            closer.setDaemon(false);
            closer.start();
        }
        return closer;
    }

    private void finishClosing(List<Stoppable> running) {
        running.forEach(task -> task.join().run());
        synchronized (this) {
            sessionsClosed = true;
        }
        if (session != null) {
            session.close();
        }
        transport.close();
        threads.close();
    }
}
