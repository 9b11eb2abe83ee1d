package baton;

import java.util.concurrent.CompletableFuture;

/** One execution of a callback or handler, or the life of a bare hold, with its loss signal. */
final class Run {
    static final LostException ENDED = new LostException(LostException.Code.RELEASED, "the work under it has ended");

    /** Changes only in a background candidate's run, which a handover ends before it sends the write. */
    volatile Handover handover = Handover.NONE;
    /** Whether another thread's handover has interrupted the run. An exception is then not a failure. */
    volatile boolean interruptedByHandover;
    /** Whether the application has released the hold while the handover was pending. */
    volatile boolean hasDeferredRelease;

    private final GrantState grant;
    // The grant's monitor guards all changes.
    private volatile boolean ended;
    private boolean endsAtSignal;
    private volatile LostException cause;
    private volatile long signalledAt;
    /** Null until the application asks for it, so that an unwatched signal needs no thread. */
    private LossSignal future;

    enum Handover {
        NONE,
        PENDING,
        SETTLED
    }

    Run(GrantState grant) {
        this.grant = grant;
    }

    boolean hasEnded() {
        return ended;
    }

    boolean isSignalled() {
        return cause != null;
    }

    long signalledAt() {
        return signalledAt;
    }

    CompletableFuture<LostException> whenLost() {
        synchronized (grant.monitor) {
            if (cause != null) {
                // The earlier future completes in another thread, and so a little later.
                return CompletableFuture.completedFuture(cause.about(grant));
            } else if (future == null) {
                future = new LossSignal();
            }
            return future;
        }
    }

    /** Fires the signal, once. Hold the grant's monitor. If a call fails halfway, the next one completes it. */
    void signal(LostException reason) {
        if (cause == null) {
            ended |= endsAtSignal;
            signalledAt = Clock.now();
            cause = reason;
        }
        LossSignal due = future;
        if (due != null) {
            LostException named = cause.about(grant);
            grant.listeners.start(grant.context.threads, () -> due.fire(named, grant.listeners));
            future = null;
        }
    }

    /** Invalidates the run's handle and fires its signal. That is not a loss. Idempotent. */
    void end() {
        synchronized (grant.monitor) {
            ended = true;
            signal(ENDED);
            grant.waiters.wake();
        }
    }

    /** Makes the first signal end the run, so that the application cannot resume its handle. */
    void endAtSignal() {
        synchronized (grant.monitor) {
            endsAtSignal = true;
            ended |= cause != null;
        }
    }

    /** Returns whether this is a background candidate's run. Hold the grant's monitor. */
    boolean endsAtSignal() {
        return endsAtSignal;
    }

    /** Gives the run of a resumed hold a new signal. Hold the grant's monitor. */
    void rearm() {
        if (!ended) {
            cause = null;
        }
    }
}
