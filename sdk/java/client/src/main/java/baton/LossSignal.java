package baton;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** A future whose listeners run in order. A plain one runs the latest first, and also in the threads that join it. */
final class LossSignal extends CompletableFuture<LostException> {
    /** One stage for each listener. It no longer changes once {@link #cause} is set. */
    private final List<CompletableFuture<LostException>> stages = new ArrayList<>();

    private LostException cause;

    /** Completes this future, and then calls its listeners after those of the grant's earlier signals. */
    void fire(LostException reason, Listeners order) {
        synchronized (stages) {
            cause = reason;
        }
        complete(reason);
        synchronized (order) {
            stages.forEach(stage -> stage.complete(reason));
        }
    }

    private CompletableFuture<LostException> nextStage() {
        synchronized (stages) {
            if (cause != null) {
                return completedFuture(cause);
            }
            stages.add(new CompletableFuture<>());
            return stages.getLast();
        }
    }

    @Override
    public CompletableFuture<Void> thenRun(Runnable action) {
        return nextStage().thenRun(action);
    }

    @Override
    public CompletableFuture<Void> thenAccept(Consumer<? super LostException> action) {
        return nextStage().thenAccept(action);
    }

    @Override
    public CompletableFuture<LostException> whenComplete(BiConsumer<? super LostException, ? super Throwable> action) {
        return nextStage().whenComplete(action);
    }
}
