package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;

/**
 * A presence in a group or a service. After a lost session, it is restored by itself. It ends if another client
 * replaces or removes it.
 */
public sealed class Membership implements AutoCloseable permits Registration {
    final Context context;
    /** Serializes the changes. It is held during calls. */
    final Object lock = new Object();

    private final String description;
    private final CompletableFuture<LostException> lost = new CompletableFuture<>();
    private volatile Hold hold;
    private Json request;
    /** Whether a failed update of this client may have replaced the hold. */
    private boolean inDoubt;

    private boolean closed;

    Membership(Context context, String description) {
        this.context = context;
        this.description = description;
    }

    /** Acquires under a new ID and then releases the old one, so that other clients see no gap. */
    final Hold publish(Json updated) {
        synchronized (lock) {
            Hold previous = hold;
            if (wasReplaced()) {
                throw previous.knownLoss().about(previous);
            } else if (closed) {
                throw new ClosedException(description + " is closed");
            }
            Hold next;
            try {
                next = Threads.uninterruptibly(new Acquirable(context, updated, HoldOptions.DETACHED)::acquire);
            } catch (BatonException e) {
                inDoubt |= !e.isPermanent();
                throw e;
            }
            hold = next;
            request = updated;
            inDoubt = false;
            next.whenLost().thenRun(context.threads.supervised(() -> recoverLater(next)));
            if (previous != null) {
                previous.release(Transport.ALLOWANCE);
            }
            return next;
        }
    }

    final Hold hold() {
        return hold;
    }

    /** Publishes the presence again after a loss. */
    void restore() {
        publish(request);
    }

    private boolean wasReplaced() {
        LostException loss = hold == null ? null : hold.knownLoss();
        return loss != null && loss.code() == LostException.Code.REPLACED && !inDoubt;
    }

    private void recoverLater(Hold ended) {
        context.threads.background(() -> recover(ended));
    }

    private void recover(Hold ended) {
        synchronized (lock) {
            if (closed || hold != ended) {
                return;
            }
            ended.release(Transport.ALLOWANCE);
            try {
                restore();
                return;
            } catch (BatonException e) {
                Level level = e instanceof ClosedException ? Level.DEBUG : Level.WARNING;
                Threads.LOG.log(level, "cannot restore " + description + ": " + e.getMessage());
                if (!e.isPermanent() && !wasReplaced()) {
                    context.threads.schedule(Task.RETRY_PAUSE, () -> recoverLater(ended));
                    return;
                }
            }
            closed = true;
        }
        context.threads.complete(lost, ended.knownLoss().about(ended));
    }

    /** Returns a future that completes if the presence ends for good, other than by {@link #close}. */
    public final CompletableFuture<LostException> whenLost() {
        return lost;
    }

    /** Leaves the group or the service. */
    @Override
    public final void close() {
        synchronized (lock) {
            closed = true;
            hold.release(context.settings.timeout);
        }
    }
}
