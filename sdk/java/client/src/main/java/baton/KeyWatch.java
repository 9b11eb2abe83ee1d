package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import java.util.function.UnaryOperator;

/** The changes of keys, in order and exactly once. The watch outlasts any outage, and fails rather than skip events. */
public final class KeyWatch implements AutoCloseable {
    /**
     * The silence after which a second, short stream asks for progress. The first stream cannot ask, because a proxy
     * may forward only complete requests, and it must stay open, because a compaction spares only open streams.
     */
    static final long PROBE_INTERVAL = Clock.millis(5000);

    /** The server's default interval of progress notifications. */
    private static final long PROGRESS_INTERVAL = Clock.millis(600_000);
    /** The number of unread events at which the stream is suspended. */
    private static final int BUFFER_SIZE = 1000;

    private final Transport transport;
    private final Json keys;
    private final String name;
    private final long probeInterval;
    private final History history;
    private final Task follower;
    private final Task prober;
    private final Object monitor = new Object();
    private final Deque<KeyEvent> events = new ArrayDeque<>();
    /** The revision up to which all events have been received. */
    private volatile long position;

    private volatile long heard = Clock.now();
    /** The stream that was opened after the last verification of the history, or null between streams. */
    private volatile Call stream;

    private BatonException failure;

    /** Starts at {@code fromRevision}, or for 0 at the next revision. */
    KeyWatch(Context context, Json keys, long fromRevision, long probeInterval) {
        this.keys = keys;
        this.probeInterval = probeInterval;
        transport = context.transport;
        name = "the watch of \"" + new KeyValue(keys).key() + "\"";
        follower = new Task(context, "key-watch");
        prober = new Task(context, "key-probe");
        history = new History(keys, range(follower));
        position = fromRevision == 0 ? history.reached() : fromRevision - 1;
        prober.start(() -> repeat(prober, this::probe), new Context.Stoppable(this::stop, prober::join));
        try {
            follower.start(() -> repeat(follower, this::follow), new Context.Stoppable(this::stop, follower::join));
        } catch (RuntimeException | Error e) {
            stop();
            throw e;
        }
    }

    /**
     * Waits for the next event.
     *
     * @throws CompactedException if the next event has been compacted
     * @throws ClusterResetException if the cluster was reset or restored
     * @throws ClosedException if the watch or the client is closed
     */
    public KeyEvent take() throws InterruptedException {
        return next(Clock.NEVER).orElseThrow();
    }

    /** Like {@link #take}, but returns nothing if the timeout passes. */
    public Optional<KeyEvent> poll(Duration timeout) throws InterruptedException {
        return next(Clock.after(timeout));
    }

    private Optional<KeyEvent> next(long deadline) throws InterruptedException {
        synchronized (monitor) {
            while (true) {
                if (failure == null && follower.isStopping()) {
                    throw new ClosedException(name + " is closed");
                } else if (!events.isEmpty()) {
                    monitor.notifyAll();
                    return Optional.of(events.remove());
                } else if (failure != null) {
                    throw failure;
                } else if (Clock.until(deadline) <= 0) {
                    return Optional.empty();
                }
                TimeUnit.NANOSECONDS.timedWait(monitor, Clock.until(deadline));
            }
        }
    }

    private void repeat(Task task, Task.Body step) {
        while (!task.isStopping()) {
            try {
                step.run();
            } catch (BatonException e) {
                Threads.LOG.log(Level.DEBUG, () -> name + " is retrying: " + e.getMessage());
                task.pause(Clock.millis(ThreadLocalRandom.current().nextLong(100, 400)));
            } catch (Exception | Error e) {
                Threads.LOG.log(Level.ERROR, name + " has failed, and is restarted", e);
                task.pause();
            }
        }
    }

    /** Follows the keys until the buffer is full or the stream breaks. */
    private void follow() throws InterruptedException {
        synchronized (monitor) {
            while (events.size() > BUFFER_SIZE / 2 && !follower.isStopping()) {
                monitor.wait();
            }
        }
        try {
            String cause = history.contradiction(range(follower));
            if (cause != null) {
                throw new ClusterResetException(
                        name + " cannot continue, because the cluster was reset or restored: " + cause);
            }
            heard = Clock.now();
            stream = newStream("", message -> {
                synchronized (monitor) {
                    apply(message);
                    return events.size() < BUFFER_SIZE;
                }
            });
            transport.run(follower.track(stream));
        } catch (BatonException e) {
            if (!e.isPermanent() && !(e instanceof ConflictException)) {
                throw e;
            }
            synchronized (monitor) {
                failure = e;
                stop();
            }
        } finally {
            synchronized (monitor) {
                stream = null;
            }
        }
    }

    /** Advances an idle watch. If the member hangs, the probe's failover also breaks the open stream. */
    private void probe() {
        Call open = stream;
        long remaining = Clock.until(heard + probeInterval);
        if (remaining > 0 || open == null) {
            prober.pause(remaining > 0 ? remaining : probeInterval);
            return;
        }
        heard = Clock.now();
        Call call = newStream("\n{\"progress_request\":{}}", message -> {
            synchronized (monitor) {
                if (isOpen(open) && apply(message)) {
                    // The open stream has missed events.
                    open.cancel();
                }
                // The server ignores a progress request until the store has reached the start revision.
                return message.flag("created")
                        && position < message.object("header").number("revision");
            }
        });
        call.streamDeadline = Clock.after(PROBE_INTERVAL);
        transport.run(prober.track(call));
        History.Evidence sample = history.resample(position, range(prober));
        synchronized (monitor) {
            if (isOpen(open)) {
                history.noteSample(sample);
            }
        }
    }

    /** Once a stream has broken, a response may come from a cluster with another history. */
    private boolean isOpen(Call expected) {
        return stream == expected && !expected.isCancelled();
    }

    /** Returns a stream that fails instead of reconnecting, because the history must be verified first. */
    private Call newStream(String trailer, Predicate<Json> handler) {
        Json request = Json.of(
                "create_request",
                keys.copy().with("start_revision", position + 1).with("progress_notify", true));
        Call call = transport.newCall("/v3/watch", request).stream(PROGRESS_INTERVAL, handler);
        call.body = Arguments.utf8(request + trailer);
        call.onBreak = cause -> call.cancel();
        return call;
    }

    /** Records a message of either stream, and returns whether it had new events. The caller holds the monitor. */
    private boolean apply(Json message) {
        if (message.number("compact_revision") != 0) {
            throw new CompactedException(name + " cannot continue: revision " + (position + 1)
                    + " has been compacted, and the oldest is " + message.number("compact_revision"));
        } else if (message.flag("canceled")) {
            String cause = message.text("cancel_reason");
            throw BatonException.of(
                    name + " was cancelled: " + cause, cause.contains("PermissionDenied") ? "PERMISSION_DENIED" : "");
        }
        heard = Clock.now();
        long revision = message.object("header").number("revision");
        history.noteRevision(revision);
        List<Json> received = message.list("events", Json.class);
        if (received.isEmpty() && !message.flag("created")) {
            position = Math.max(position, revision);
        }
        List<KeyEvent> fresh = received.stream()
                .map(event -> new KeyEvent(event.choice("type", KeyEvent.Type.PUT), new KeyValue(event.object("kv"))))
                .filter(event -> event.kv().revision() > position)
                .toList();
        if (fresh.isEmpty()) {
            return false;
        }
        KeyEvent last = fresh.get(fresh.size() - 1);
        history.noteEvent(last.kv().stored, last.type() == KeyEvent.Type.PUT);
        events.addAll(fresh);
        position = last.kv().revision();
        monitor.notifyAll();
        return true;
    }

    private UnaryOperator<Json> range(Task task) {
        return request -> transport.run(task.track(transport.newCall("/v3/kv/range", request)));
    }

    private void stop() {
        synchronized (monitor) {
            follower.stop();
            prober.stop();
            monitor.notifyAll();
        }
    }

    /** Stops the watch. A waiting {@link #take} throws {@link ClosedException}. */
    @Override
    public void close() {
        stop();
        follower.join();
        prober.join();
    }
}
