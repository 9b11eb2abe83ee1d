package baton;

import java.time.Duration;
import java.util.concurrent.Future;

/** The state behind the handles of a hold, shard or job: its loss, its current run, and the thread to interrupt. */
abstract class GrantState {
    final Context context;
    final Session session;
    final Scope scope;
    /** Guards the state of this class and its subclasses. */
    final Object monitor = new Object();
    /** The threads that wait for a change of that state. */
    final Waiters waiters = new Waiters();

    final Listeners listeners = new Listeners(waiters);

    /** Only a leader's callback has several runs. */
    volatile Run run = new Run(this);

    /** Whether a call of this client is ending the grant, or has ended it. The server reports that as a loss. */
    volatile boolean surrendered;

    /** The period whose end invalidates the grant. Null for a waiter or a registration, which a suspension spares. */
    volatile Period period;

    private final String description;
    private LostException loss;
    private boolean ended;
    private volatile RunningWork work;
    private volatile long timeLimit = Clock.NEVER;
    private volatile Thread working;
    private boolean interruptSent;

    GrantState(Context context, Session session, String description) {
        this.context = context;
        this.session = session;
        this.description = description;
        scope = new Scope(context, description, this, this::signalLoss);
    }

    /** Throws after a loss or a release. */
    final void check() {
        LostException cause = loss();
        if (cause != null) {
            throw cause.about(this);
        } else if (hasEnded() || surrendered) {
            throw new LostException(LostException.Code.RELEASED, this + " has been released");
        }
    }

    /** Returns whether {@link #check} would succeed. */
    final boolean isHeld() {
        return loss() == null && !hasEnded() && !surrendered;
    }

    final Duration timeLeft() {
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
            run.rearm();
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
        synchronized (monitor) {
            supersedeSuspension(cause);
            if (loss == null && !ended && !scope.hasUndone(cause)) {
                loss = cause;
                if (!run.hasEnded()) {
                    interruptWork();
                }
            }
            if (loss != null && !ended) {
                run.signal(loss);
            }
            waiters.wake();
        }
    }

    /** Ends the current run, and gives its listeners time to stop the work that the run has started. */
    final void stopRun() {
        run.end();
        awaitListeners();
    }

    final void awaitListeners() {
        listeners.await(session.stopMargin);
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

    /** Returns whether closing the session would hand the grant over under its work. */
    boolean isInUse() {
        return true;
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

    /** Makes this grant depend on the calling thread's scopes, and enclose what the thread acquires next. */
    final void nest() {
        scope.attach();
        scope.enter();
    }

    /** Makes a shutdown wait for a callback of the calling thread, until {@link #finish}. */
    final void expectWork() {
        work = context.shutdown.begin(description, this);
    }

    /** Returns whether the grant lasts as long as a callback, as opposed to a bare hold. */
    final boolean hasCallback() {
        return work != null;
    }

    /** Leaves the enclosing scopes. Once the callback has returned, also lets a shutdown proceed. Idempotent. */
    final void finish() {
        scope.end();
        if (work != null && working == null) {
            work.close();
        }
    }

    /** Lets a shutdown proceed although the callback still runs. */
    final void giveUpWork() {
        if (work != null) {
            work.close();
        }
    }

    /** Begins a callback. A loss interrupts the calling thread until {@link #endWork}. */
    final void beginWork() {
        if (work == null) {
            expectWork();
        }
        scope.markCallback();
        synchronized (monitor) {
            working = Thread.currentThread();
            if (loss != null) {
                interruptWork();
            }
        }
    }

    /** Interrupts the callback's thread. Hold the monitor. */
    final void interruptWork() {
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
