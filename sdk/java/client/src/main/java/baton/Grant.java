package baton;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/** Something that the client's session holds, and can lose: a {@link Hold} or a {@link Job}. */
public abstract sealed class Grant permits Hold, Job {
    final Context context;
    final Session session;
    final Scope scope;
    /** Guards the state of this class and its subclasses. */
    final Object monitor = new Object();
    /** The threads that wait for a change of that state. */
    final Waiters waiters = new Waiters();

    /** Whether a call of this client is ending the grant, or has ended it. The server reports that as a loss. */
    volatile boolean surrendered;

    /** The period whose end invalidates the grant. Null for a waiter or a registration, which a suspension spares. */
    volatile Period period;

    private final String description;
    private LostException loss;
    private CompletableFuture<LostException> whenLost;
    private CompletableFuture<LostException> whenLostQueued;
    private boolean ended;
    private volatile RunningWork work;
    private volatile long timeLimit = Clock.NEVER;
    private Thread working;
    private boolean interruptSent;

    Grant(Context context, Session session, String description) {
        this.context = context;
        this.session = session;
        this.description = description;
        scope = new Scope(context, description, this, this::signalLoss);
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
        } else if (hasEnded() || surrendered) {
            throw new LostException(LostException.Code.RELEASED, this + " has been released");
        }
    }

    /**
     * Runs a write to the external resource {@code name}, and returns whether it was applied. If BATON_CHAOS_EVENTS is
     * set, also reports the write to {@code baton-chaos app}, where an exception counts as an unknown outcome. Neither
     * calls {@link #check} nor fences the write.
     */
    public final <E extends Exception> boolean effect(String name, Effect<E> write) throws E {
        EffectLog log = context.settings.effectLog;
        if (log == null) {
            return write.apply();
        }
        return log.run(effectSource().with("effect", name).with("token", token()), write);
    }

    /** Returns the field of an effect's events that distinguishes grants with the same token. */
    abstract Json effectSource();

    /** Returns whether {@link #check} would succeed. */
    public final boolean isHeld() {
        return loss() == null && !hasEnded() && !surrendered;
    }

    /**
     * Returns the time until the loss signal unless a renewal succeeds, or zero after a loss or a release. A maximum
     * hold time or a job's time limit caps it, also that of an enclosing hold or job.
     */
    public final Duration timeLeft() {
        if (!isHeld()) {
            return Duration.ZERO;
        }
        return Clock.left(scope.enclosing().stream()
                .filter(outer -> outer.grant != null)
                .mapToLong(outer -> outer.grant.deadline())
                .reduce(deadline(), Math::min));
    }

    /** Returns the earliest deadline that {@link #readClock} checks. */
    long deadline() {
        return Math.min(session.deadline(), timeLimit);
    }

    /**
     * Returns a future that completes with the cause of a loss, and never after a regular release. Its dependent
     * actions share one thread with the client's other signals, so they should not block. A suspension completes it
     * too, and a {@linkplain Hold#resume resumed} hold has a new one.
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
    final LostException loss() {
        readClock();
        scope.loss();
        return knownLoss();
    }

    /** Signals the loss if a deadline of this grant has passed. */
    void readClock() {
        LostException cause = session.loss();
        if (cause == null && period != null) {
            cause = period.cause();
        }
        if (cause != null) {
            lose(cause);
        }
        if (Clock.until(timeLimit) <= 0) {
            exceedLimit();
        }
    }

    /** Starts the time limit, and returns its timer. */
    final Future<?> limitTo(long nanos) {
        setLimit(nanos);
        return context.threads.schedule(nanos, this::readClock);
    }

    /** Starts or moves the time limit, without a timer. */
    final void setLimit(long nanos) {
        timeLimit = Clock.after(nanos);
    }

    final boolean hasLimit() {
        return timeLimit != Clock.NEVER;
    }

    /** Signals the loss after the time limit. Idempotent. */
    abstract void exceedLimit();

    final LostException knownLoss() {
        synchronized (monitor) {
            return loss;
        }
    }

    /** Signals a loss to the work and to everything that is nested in it. */
    final void lose(LostException cause) {
        if (!hasEnded()) {
            supersedeSuspension(cause);
            scope.lose(cause);
        }
    }

    private void supersedeSuspension(LostException cause) {
        synchronized (monitor) {
            if (isSuspended() && cause.code() != LostException.Code.SUSPENDED) {
                loss = cause;
                waiters.wake();
            }
        }
    }

    /** Returns whether nothing but the suspension of its own session has ended the grant. Does not read the clock. */
    final boolean isSuspended() {
        synchronized (monitor) {
            return loss != null && loss.code() == LostException.Code.SUSPENDED && !ended && !scope.isOrphaned();
        }
    }

    /** Makes a suspended grant valid in a later period, with a new loss signal. Returns whether it did. */
    final boolean revive(Period confirmed) {
        synchronized (monitor) {
            if (!isSuspended() || confirmed.cause() != null || !scope.undo(loss)) {
                return false;
            }
            period = confirmed;
            loss = null;
            whenLost = null;
            return true;
        }
    }

    /** Returns {@link #isSuspended}. Unless a loss is final, clears the interrupt that it has sent to this thread. */
    final boolean acknowledgeSuspension() {
        synchronized (monitor) {
            boolean suspended = isSuspended();
            if (interrupts() && (suspended || loss == null)) {
                Thread.interrupted();
                interruptSent = false;
            }
            return suspended;
        }
    }

    /** Receives the loss of this grant's scope. It must not block, and may be called more than once. */
    void signalLoss(LostException cause) {
        dismiss(cause);
    }

    /** Tells the work to stop, without affecting nested holds. If a call fails halfway, the next one completes it. */
    final void dismiss(LostException cause) {
        CompletableFuture<LostException> signal;
        LostException known;
        synchronized (monitor) {
            supersedeSuspension(cause);
            if (loss == null && !ended && !scope.hasUndone(cause)) {
                loss = cause;
                interruptWork();
            }
            waiters.wake();
            known = loss;
            signal = loss == null || ended || whenLostQueued == whenLost ? null : whenLost;
        }
        if (signal != null) {
            context.threads.complete(signal, known.about(this));
            synchronized (monitor) {
                whenLostQueued = signal;
            }
        }
    }

    /** Records a loss that only the response to the release has revealed. */
    final void recordLateLoss(LostException cause) {
        synchronized (monitor) {
            if (loss == null) {
                loss = cause;
            }
        }
        scope.lose(cause);
    }

    final boolean hasEnded() {
        synchronized (monitor) {
            return ended;
        }
    }

    /** Records that the application has finished its work. Returns false if that was known already. */
    final boolean end() {
        return end(() -> {});
    }

    /** Like {@link #end()}, but runs {@code onEnd} before any other thread can see the end. */
    final boolean end(Runnable onEnd) {
        loss();
        synchronized (monitor) {
            boolean first = !ended;
            if (first) {
                onEnd.run();
            }
            ended = true;
            waiters.wake();
            return first;
        }
    }

    /** Waits until this grant is lost or has ended. */
    final void awaitEnd() throws InterruptedException {
        waiters.await(Clock.NEVER, () -> knownLoss() != null || hasEnded());
    }

    /** Makes this grant depend on the calling thread's scopes, and enclose what the thread acquires next. */
    final void nest() {
        scope.attach();
        scope.enter();
    }

    /** Makes a shutdown wait for the calling thread, until {@link #finish}. */
    final void own() {
        work = context.shutdown.begin(description, this, true);
    }

    /** Returns whether the calling thread has acquired this grant. */
    final boolean isOwn() {
        return work != null && work.thread == Thread.currentThread();
    }

    /** Leaves the enclosing scopes and lets a shutdown proceed, once the server has been told. Idempotent. */
    final void finish() {
        scope.end();
        if (work != null) {
            work.close();
        }
    }

    /** Begins a callback. A loss interrupts the calling thread until {@link #endWork}. */
    final void beginWork() {
        if (work == null) {
            own();
        }
        work.bare = false;
        scope.markCallback();
        synchronized (monitor) {
            working = Thread.currentThread();
            if (loss != null) {
                interruptWork();
            }
        }
    }

    /** Interrupts the callback without a loss, unless it runs in the calling thread. */
    final void interruptOtherThread() {
        synchronized (monitor) {
            if (working != Thread.currentThread()) {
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

    /** Clears the interrupt of a loss, but passes it on to an enclosing callback that is lost too. */
    final void endWork() {
        boolean interrupted;
        synchronized (monitor) {
            working = null;
            interrupted = interruptSent;
        }
        if (interrupted) {
            Thread.interrupted();
            if (Scope.current(context).stream().anyMatch(outer -> outer.grant != null && outer.grant.interrupts())) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private boolean interrupts() {
        synchronized (monitor) {
            return interruptSent && working == Thread.currentThread();
        }
    }

    @Override
    public final String toString() {
        return description;
    }
}
