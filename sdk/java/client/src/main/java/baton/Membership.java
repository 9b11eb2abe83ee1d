package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;

/**
 * A presence in a group or a service. After a lost session, it is restored by itself, with retries after any error. It
 * ends if another client replaces or removes it.
 */
public sealed class Membership implements AutoCloseable permits Registration {
    final Context context;
    /** Serializes the changes. It is held during calls. */
    final Object lock = new Object();

    private final String description;
    private final CompletableFuture<LostException> lost = new CompletableFuture<>();
    private final Retries retries;
    private volatile HoldState hold;
    private Json request;
    /** Whether a failed update of this client may have replaced the hold. */
    private boolean inDoubt;

    private boolean closed;

    Membership(Context context, String description) {
        this.context = context;
        this.description = description;
        retries = new Retries(context, description);
    }

    /** Acquires under a new ID and then releases the old one, so that other clients see no gap. */
    final HoldState publish(Json updated) {
        synchronized (lock) {
            HoldState previous = hold;
            if (wasReplaced()) {
                throw previous.knownLoss().about(previous);
            } else if (closed) {
                throw new ClosedException(description + " is closed");
            }
            HoldState next;
            try {
                next = Threads.uninterruptibly(
                        new Acquisition(context, updated, HoldOptions.DETACHED, Clock.NEVER)::run);
            } catch (BatonException e) {
                inDoubt |= !e.isPermanent();
                throw e;
            }
            hold = next;
            request = updated;
            inDoubt = false;
            retries.recover();
            next.run.whenLost().thenRun(context.threads.supervised(() -> recoverLater(next)));
            if (previous != null) {
                previous.release(Transport.ALLOWANCE);
            }
            return next;
        }
    }

    final HoldState hold() {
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

    private void recoverLater(HoldState ended) {
        context.threads.background(() -> recover(ended));
    }

    private void recover(HoldState ended) {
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
                if (!(e instanceof ClosedException) && !wasReplaced()) {
                    context.threads.schedule(retryDelayAfter(e), () -> recoverLater(ended));
                    return;
                }
            }
            closed = true;
            retries.recover();
        }
        context.threads.complete(lost, ended.knownLoss().about(ended));
    }

    private long retryDelayAfter(BatonException error) {
        if (Retries.isTransient(error)) {
            return Task.RETRY_PAUSE;
        }
        retries.fail(error);
        return retries.delay();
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
            retries.recover();
            hold.release(context.settings.timeout);
        }
    }
}
