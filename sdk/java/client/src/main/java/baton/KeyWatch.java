package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** The changes of keys, in order and exactly once. The watch outlasts any outage, and fails rather than skip events. */
public final class KeyWatch implements AutoCloseable {
    /** The silence after which the stream is reopened. A member notifies about every 2 s. */
    static final long SILENCE_TIMEOUT = Clock.millis(6000);

    /** Leaves the detection of silence to the watch, whose timeout grows. */
    private static final long KEEPALIVE_INTERVAL = Clock.millis(600_000);
    /** The number of unread events at which the stream is suspended. */
    private static final int BUFFER_SIZE = 1000;

    private final Context context;
    private final Json keys;
    private final String name;
    private final long silenceTimeout;
    private final Task follower;
    private final Waiters waiters = new Waiters();
    private final Queue<KeyEvent> events = new LinkedBlockingQueue<>();
    private volatile BatonException failure;

    // Once the follower has started, only it uses the remaining fields.
    /** The revision up to which all events have been received. */
    private long position;
    /** The highest revision that the cluster is known to have reached. */
    private long reached;

    private String cluster = "";
    private String incarnation = "";

    private ScheduledFuture<?> silenceTimer;
    /** The silent streams since the last progress notification. A large response on a slow link looks like silence. */
    private int silences;

    /** Starts at {@code fromRevision}, or for 0 at the next revision. */
    KeyWatch(Context context, Json keys, long fromRevision, long silenceTimeout) {
        this.context = context;
        this.keys = keys;
        this.silenceTimeout = silenceTimeout;
        name = "the watch of \"" + new KeyValue(keys).key() + "\"";
        follower = new Task(context, "key-watch");
        verify();
        position = fromRevision == 0 ? reached : fromRevision - 1;
        follower.start(this::run, new Context.Stoppable(this::stop, follower::join));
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
        while (waiters.await(deadline, () -> !events.isEmpty() || follower.isStopping())) {
            // The failure is read first, because it comes after the last event.
            boolean isStopping = follower.isStopping();
            BatonException cause = failure;
            if (isStopping && cause == null) {
                throw new ClosedException(name + " is closed");
            }
            KeyEvent event = events.poll();
            if (event != null) {
                waiters.wake();
                return Optional.of(event);
            } else if (cause != null) {
                throw cause;
            }
        }
        return Optional.empty();
    }

    private void run() {
        while (!follower.isStopping()) {
            try {
                waiters.await(Clock.NEVER, () -> events.size() <= BUFFER_SIZE / 2 || follower.isStopping());
                follow();
            } catch (BatonException e) {
                if (e.isPermanent() || e instanceof ConflictException) {
                    failure = e;
                    stop();
                } else {
                    Threads.LOG.log(Level.DEBUG, () -> name + " is retrying: " + e.getMessage());
                    follower.pause(Clock.millis(ThreadLocalRandom.current().nextLong(100, 400)));
                }
            } catch (Exception | Error e) {
                Threads.LOG.log(Level.ERROR, name + " has failed, and is restarted", e);
                follower.pause();
            }
        }
    }

    /** Follows the keys until the buffer is full, or the stream is silent or breaks. */
    private void follow() {
        Json create = keys.copy().with("start_revision", position + 1).with("progress_notify", true);
        Call stream = context.transport.newCall("/v3/watch", Json.of("create_request", create));
        stream.stream(KEEPALIVE_INTERVAL, Clock.NEVER, message -> receive(stream, message));
        // The transport would reopen the stream at its old position.
        stream.onBreak = cause -> stream.cancel();
        try {
            context.transport.run(follower.track(stream));
        } finally {
            if (silenceTimer != null && silenceTimer.getDelay(TimeUnit.NANOSECONDS) <= 0) {
                silences++;
            }
            cancelSilenceTimer();
        }
    }

    /** Returns whether to read more. */
    private boolean receive(Call stream, Json message) {
        cancelSilenceTimer();
        // Verifying after the stream has opened leaves no time for an unnoticed reset.
        if (message.flag("created")) {
            verify();
            follower.track(stream);
        }
        apply(message);
        silenceTimer = context.threads.schedule(silenceTimeout << silences, stream::cancel);
        return events.size() < BUFFER_SIZE;
    }

    private void cancelSilenceTimer() {
        if (silenceTimer != null) {
            silenceTimer.cancel(false);
            silenceTimer = null;
        }
    }

    private void apply(Json message) {
        if (message.number("compact_revision") != 0) {
            throw new CompactedException(name + " cannot continue: revision " + (position + 1)
                    + " has been compacted, and the oldest is " + message.number("compact_revision"));
        } else if (message.flag("canceled")) {
            String cause = message.text("cancel_reason");
            throw BatonException.of(
                    name + " was cancelled: " + cause, cause.contains("PermissionDenied") ? "PERMISSION_DENIED" : "");
        }
        long revision = message.object("header").number("revision");
        reached = Math.max(reached, revision);
        List<Json> received = message.list("events", Json.class);
        if (received.isEmpty() && !message.flag("created")) {
            position = Math.max(position, revision);
            silences = 0;
        }
        for (Json event : received) {
            KeyValue kv = new KeyValue(event.object("kv"));
            events.add(new KeyEvent(event.choice("type", KeyEvent.Type.PUT), kv));
            position = kv.revision();
        }
        waiters.wake();
    }

    /** Records the cluster's identity, and throws if the cluster lacks the history that the watch has seen. */
    private void verify() {
        String reported = read(Floor.CAPABILITIES_PATH, new Json()).text("cluster_incarnation");
        Json header = read("/v3/kv/range", Json.of("key", keys.raw("key")).with("count_only", true))
                .object("header");
        if (reached > 0 && !reported.equals(incarnation)) {
            throw reset("its incarnation has changed");
        } else if (reached > 0 && !header.text("cluster_id").equals(cluster)) {
            throw reset("its ID has changed");
        } else if (header.number("revision") < reached) {
            throw reset("its revision went back from " + reached + " to " + header.number("revision"));
        }
        cluster = header.text("cluster_id");
        incarnation = reported;
        reached = header.number("revision");
    }

    private ClusterResetException reset(String cause) {
        return new ClusterResetException(
                name + " cannot continue, because the cluster was reset or restored: " + cause);
    }

    private Json read(String path, Json request) {
        return context.transport.run(follower.track(context.transport.newCall(path, request)));
    }

    private void stop() {
        follower.stop();
        waiters.wake();
    }

    /** Stops the watch. A waiting {@link #take} throws {@link ClosedException}. */
    @Override
    public void close() {
        stop();
        follower.join();
    }
}
