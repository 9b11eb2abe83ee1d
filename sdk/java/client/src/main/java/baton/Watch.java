package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A value that follows the cluster. It keeps the last value during an outage, and goes back to an earlier one only
 * after a cluster reset or restore.
 *
 * <p>The listener runs on the watch's own thread: for the first value before the watch is returned, and then for each
 * change. Changes that follow each other quickly may be merged. Anything that the listener throws is logged.
 *
 * @param <T> type of the value
 */
public final class Watch<T> implements AutoCloseable {
    private final Task task;
    private final String name;
    private final Function<Json, T> parse;
    private final Consumer<T> listener;
    private final CompletableFuture<Void> started = new CompletableFuture<>();
    private volatile T current;
    /** A deadline instead of a flag, because a thread that is stuck in the listener cannot notice a broken stream. */
    private volatile long currentUntil;
    /** The last logged cause of the current outage, or null. */
    private String outage;

    Watch(Context context, String path, Json request, Function<Json, T> parse, Consumer<T> listener) {
        this.parse = parse;
        this.listener = listener;
        name = "the watch of " + request;
        task = new Task(context, "watch");
        task.start(() -> follow(context, path, request), new Context.Stoppable(task::stop, task::join));
        try {
            started.join();
        } catch (CompletionException e) {
            task.join();
            if (e.getCause() instanceof Error error) {
                throw error;
            }
            throw (RuntimeException) e.getCause();
        }
    }

    private void follow(Context context, String path, Json request) {
        Throwable failure = null;
        while (!task.isStopping()) {
            // The recovery is inside the try block, because it can run out of memory too.
            try {
                if (failure != null) {
                    if (started.completeExceptionally(failure)) {
                        return;
                    }
                    reportFailure(failure);
                    task.pause();
                }
                Call call =
                        new Call(path, request, started.isDone() ? Clock.NEVER : Clock.after(context.settings.timeout));
                call.onBreak = this::onBreak;
                context.transport.run(
                        task.track(call.stream(Clock.NEVER, message -> accept(message, call.stream.maxSilence()))));
            } catch (Throwable e) {
                currentUntil = 0;
                failure = e;
            }
        }
        started.completeExceptionally(new ClosedException("the watch has stopped"));
    }

    /** Accepts any revision: each stream starts with a linearizable snapshot, so a lower revision means a reset. */
    private boolean accept(Json message, long maxSilence) {
        T value = parse.apply(message);
        boolean changed = !value.equals(current);
        current = value;
        currentUntil = Clock.after(maxSilence);
        if (outage != null) {
            log(Level.WARNING, "is current again", null);
            outage = null;
        }
        if (changed) {
            try {
                listener.accept(value);
            } catch (Throwable e) {
                log(Level.ERROR, "caught an exception from its listener", e);
            }
        }
        started.complete(null);
        return !task.isStopping();
    }

    private void onBreak(String cause) {
        currentUntil = 0;
        if (outage == null) {
            reportOutage(cause, null);
        }
    }

    /** Logs a failure that the transport does not retry. Such a failure may need an operator, even during an outage. */
    private void reportFailure(Throwable failure) {
        if (failure instanceof BatonException) {
            reportOutage(failure.getMessage(), null);
        } else {
            reportOutage(failure.toString(), failure);
        }
    }

    private void reportOutage(String cause, Throwable trace) {
        if (started.isDone() && !task.isStopping() && !cause.equals(outage)) {
            log(Level.WARNING, "is not current: " + cause, trace);
            outage = cause;
        }
    }

    private void log(Level level, String event, Throwable trace) {
        Threads.LOG.log(level, name + " " + event, trace);
    }

    /** Returns the latest value, without a call. */
    public T current() {
        return current;
    }

    /** Returns whether {@link #current} follows the cluster: false while the stream is down, and after a close. */
    public boolean isCurrent() {
        return !task.isStopping() && Clock.until(currentUntil) > 0;
    }

    /** Stops the watch, and waits for a running listener to return. */
    @Override
    public void close() {
        task.stop();
        task.joinUnlessExiting();
    }
}
