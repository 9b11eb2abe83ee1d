package baton;

import java.util.concurrent.CompletableFuture;

/** Something that the client's session holds, and can lose: a {@link Hold} or a {@link Job}. */
public abstract sealed class Grant permits Hold, Job {
    final Context context;
    final Session session;
    /** Guards the state of this class and its subclasses. */
    final Object monitor = new Object();

    private final String description;
    private LostException loss;
    private CompletableFuture<LostException> whenLost;
    private boolean ended;
    private Thread working;
    private boolean interruptSent;

    Grant(Context context, Session session, String description) {
        this.context = context;
        this.session = session;
        this.description = description;
    }

    /** Returns the fencing token, which is greater than that of every earlier exclusive holder. */
    public abstract long token();

    /**
     * Verifies that it is still safe to work. Reads the clock and makes no call, so it also fails right after a pause
     * of the process.
     *
     * @throws LostException after a loss or a release
     */
    public final void check() {
        LostException cause = loss();
        if (cause != null) {
            throw cause.about(this);
        } else if (hasEnded()) {
            throw new LostException(LostException.Code.RELEASED, this + " has been released");
        }
    }

    /** Returns whether {@link #check} would succeed. */
    public final boolean isHeld() {
        return loss() == null && !hasEnded();
    }

    /**
     * Returns a future that completes with the cause of a loss, and never after a regular release. Its dependent
     * actions share one thread with the client's other signals, so they should not block.
     */
    public final CompletableFuture<LostException> whenLost() {
        synchronized (monitor) {
            if (whenLost == null) {
                whenLost =
                        loss == null ? new CompletableFuture<>() : CompletableFuture.completedFuture(loss.about(this));
            }
            return whenLost;
        }
    }

    /** Reads the clock, and returns the cause of the loss or null. */
    LostException loss() {
        LostException cause = session.loss();
        if (cause != null) {
            lose(cause);
        }
        return knownLoss();
    }

    final LostException knownLoss() {
        synchronized (monitor) {
            return loss;
        }
    }

    final void lose(LostException cause) {
        CompletableFuture<LostException> signal;
        synchronized (monitor) {
            if (loss != null || ended) {
                return;
            }
            loss = cause;
            signal = whenLost;
            interruptWork();
            monitor.notifyAll();
        }
        if (signal != null) {
            context.threads.complete(signal, cause.about(this));
        }
    }

    /** Records a loss that only the response to the release has revealed. */
    final void recordLateLoss(LostException cause) {
        synchronized (monitor) {
            if (loss == null) {
                loss = cause;
            }
        }
    }

    final boolean hasEnded() {
        synchronized (monitor) {
            return ended;
        }
    }

    /** Records that the application has finished its work. Returns false if that was known already. */
    final boolean end() {
        loss();
        synchronized (monitor) {
            boolean first = !ended;
            ended = true;
            return first;
        }
    }

    /** Makes a loss interrupt the calling thread, until {@link #endWork}. */
    final void beginWork() {
        synchronized (monitor) {
            working = Thread.currentThread();
            if (loss != null) {
                interruptWork();
            }
        }
    }

    private void interruptWork() {
        if (working != null) {
            interruptSent = true;
            working.interrupt();
        }
    }

    /** Clears the interrupt of a loss, so that it does not affect the thread's later work. */
    final void endWork() {
        synchronized (monitor) {
            working = null;
            if (interruptSent) {
                Thread.interrupted();
            }
        }
    }

    @Override
    public final String toString() {
        return description;
    }
}
