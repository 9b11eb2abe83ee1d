package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Predicate;

/**
 * A value that follows the cluster. It keeps the last value during an outage, and never goes back to an earlier one.
 *
 * <p>The listener runs on the watch's own thread: for the first value before the watch is returned, and then for each
 * change. Changes that follow each other quickly may be merged.
 *
 * @param <T> type of the value
 */
public final class Watch<T> implements AutoCloseable {
    private final Task task;
    private final CompletableFuture<Void> started = new CompletableFuture<>();
    private volatile T current;
    private long revision;

    Watch(Context context, String path, Json request, Function<Json, T> parse, Consumer<T> listener) {
        task = new Task(context, "watch");
        task.start(
                () -> follow(context, path, request, message -> accept(message, parse, listener)),
                new Context.Stoppable(task::stop, task::join));
        try {
            started.join();
        } catch (CompletionException e) {
            task.join();
            throw (RuntimeException) e.getCause();
        }
    }

    private void follow(Context context, String path, Json request, Predicate<Json> onMessage) {
        try {
            while (!task.isStopping()) {
                try {
                    long deadline = started.isDone() ? Clock.NEVER : Clock.after(context.settings.timeout);
                    context.transport.run(task.track(new Call(path, request, deadline).stream(onMessage)));
                } catch (BatonException e) {
                    if (started.completeExceptionally(e) || task.isStopping()) {
                        return;
                    }
                    Threads.LOG.log(Level.WARNING, "cannot watch " + request + ", retrying: " + e.getMessage());
                    task.pause();
                }
            }
        } finally {
            started.completeExceptionally(new ClosedException("the watch has stopped"));
        }
    }

    private boolean accept(Json message, Function<Json, T> parse, Consumer<T> listener) {
        if (message.number("revision") >= revision) {
            revision = message.number("revision");
            T value = parse.apply(message);
            if (!value.equals(current)) {
                current = value;
                try {
                    listener.accept(value);
                } catch (RuntimeException e) {
                    Threads.LOG.log(Level.ERROR, "the listener of a watch failed", e);
                }
            }
            started.complete(null);
        }
        return !task.isStopping();
    }

    /** Returns the latest value, without a call. */
    public T current() {
        return current;
    }

    /** Stops the watch, and waits for a running listener to return. */
    @Override
    public void close() {
        task.stop();
        task.joinUnlessExiting();
    }
}
