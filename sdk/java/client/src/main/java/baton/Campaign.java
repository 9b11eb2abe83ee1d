package baton;

import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;

/** The loop behind every {@link Candidate}. It wins terms, and decides what follows each run of the leader's work. */
final class Campaign {
    private static final LostException STOPPING =
            new LostException(LostException.Code.RELEASED, "the candidate is stopping");
    /** After these losses, the server may still count the term as held. */
    private static final Set<LostException.Code> LOCAL_LOSSES =
            Set.of(LostException.Code.RENEWAL_FAILED, LostException.Code.SUSPENDED, LostException.Code.TIME_LIMIT);
    /** The losses that an outage causes. */
    private static final Set<LostException.Code> OUTAGE_LOSSES =
            Set.of(LostException.Code.RENEWAL_FAILED, LostException.Code.SUSPENDED);

    /** Woken when {@link #term} or {@link #served} changes. */
    final Waiters waiters = new Waiters();
    /** The handle of the current or last run. */
    volatile Hold term;
    /** The last term whose work has returned and whose release has been attempted. */
    volatile HoldState served;
    /** The error with which the cluster is refusing the campaign, or null. */
    volatile BatonException refusal;

    private final Acquirable candidacy;
    private final Task task;
    private final Acquirable.Action<Exception> work;
    private final boolean endsWithWork;
    /** Whether the task's thread waits for a term, which only an interrupt ends. */
    private boolean waiting;

    /**
     * Creates a campaign. With {@code endsWithWork}, it ends when the work returns although it could have gone on.
     * Otherwise the work calls a background candidate's listener, for which a release or a handover waits.
     */
    Campaign(Acquirable candidacy, Task task, Acquirable.Action<Exception> work, boolean endsWithWork) {
        this.candidacy = candidacy;
        this.task = task;
        this.work = work;
        this.endsWithWork = endsWithWork;
    }

    /** Campaigns in the task's thread. Throws a refusal of the cluster, after which it can be called again. */
    void run() {
        if (term != null) {
            // The failure that caused this restart may have skipped the release.
            term.state.release(Transport.ALLOWANCE);
        }
        HoldState hold = win();
        while (hold != null && serve(hold)) {
            hold = win();
        }
    }

    /** Campaigns through any outage. Returns null once the task is stopping. */
    private HoldState win() {
        while (!task.isStopping()) {
            task.enter();
            try {
                return acquire();
            } catch (InterruptedException e) {
                continue;
            } catch (BatonException e) {
                if (task.isLost() || task.isStopping()) {
                    break;
                } else if (!(e instanceof LostException || e instanceof UnavailableException)) {
                    refusal = e;
                    throw e;
                }
                task.log("campaigns again", e);
                task.pause();
            }
        }
        return null;
    }

    private HoldState acquire() throws InterruptedException {
        setWaiting(true);
        try {
            return task.isStopping()
                    ? null
                    : candidacy
                            .acquisition(Clock.NEVER)
                            .onAccepted(this::recover)
                            .runForCallback();
        } finally {
            setWaiting(false);
            Thread.interrupted();
        }
    }

    private synchronized void setWaiting(boolean value) {
        waiting = value;
    }

    private void recover() {
        refusal = null;
        task.retries.recover();
    }

    /** Runs and releases one term. Returns whether to campaign again. */
    private boolean serve(HoldState hold) {
        boolean failed;
        try {
            hold.beginWork();
            do {
                failed = lead(hold);
            } while (outlasts(hold, failed));
        } finally {
            try {
                hold.conclude();
            } finally {
                served = hold;
                waiters.wake();
            }
        }
        return continuesAfter(hold, failed);
    }

    /** Runs the work with a new handle. Returns whether it threw while the hold was neither lost nor told to stop. */
    private boolean lead(HoldState hold) {
        Hold handle = new Hold(hold);
        hold.failure = null;
        recover();
        Run run = handle.run();
        if (endsWithWork) {
            perform(handle);
        } else {
            // Both steps precede the publication of the handle, which another thread may hand over at once.
            run.endAtSignal();
            hold.listeners.call(() -> perform(handle));
            Threads.uninterruptibly(() -> hold.waiters.await(Clock.NEVER, () -> run.handover != Run.Handover.PENDING));
        }
        boolean failed = hold.loss() == null && hold.failure != null && !hold.surrendered && !run.interruptedByHandover;
        run.end();
        if (failed) {
            task.retries.fail(hold.failure);
        }
        return failed;
    }

    /** Publishes the handle, runs the work, and records its exception. */
    private void perform(Hold handle) {
        HoldState hold = handle.state;
        term = handle;
        waiters.wake();
        try {
            if (task.isStopping()) {
                hold.dismiss(STOPPING);
            } else {
                work.run(handle);
            }
        } catch (Throwable e) {
            hold.failure = e;
        }
    }

    /**
     * Gives the last run's work time to stop. Returns whether the term has outlasted an outage or a refused handover,
     * and has a new run.
     */
    private boolean outlasts(HoldState hold, boolean failed) {
        if (hold.run.hasDeferredRelease) {
            return false;
        }
        HoldState.Phase phase = hold.phase();
        LostException loss = hold.scope.loss();
        boolean triedHandover = !failed && hold.run.handover == Run.Handover.SETTLED;
        boolean inDoubt =
                phase == HoldState.Phase.HELD && (triedHandover || hold.session.grace > 0 && isOutage(hold.failure));
        long due = Clock.after(inDoubt ? rerunDelay() : 0);
        if (failed || loss != null && LOCAL_LOSSES.contains(loss.code())) {
            due = Math.max(due, hold.run.signalledAt() + hold.session.stopMargin);
        }
        pause(hold, due);
        if (!inDoubt && phase != HoldState.Phase.SUSPENDED) {
            return false;
        }
        log("confirms its term", hold);
        hold.awaitListeners();
        hold.run = new Run(hold);
        try {
            hold.reconfirm();
            // The work may have left a lost hold open.
            hold.scope.enter();
            return true;
        } catch (LostException | InterruptedException e) {
            return false;
        }
    }

    private static void pause(HoldState hold, long due) {
        Threads.uninterruptibly(() -> hold.waiters.await(due, () -> !hold.isInUse() || hold.context.states.isClosed()));
    }

    /** Returns whether to campaign again after the release of a term, and first waits if its work has failed. */
    private boolean continuesAfter(HoldState hold, boolean failed) {
        if (hold.scope.loss() != null || !failed && (hold.knownLoss() != null || hold.surrendered)) {
            log("has ended its term", hold);
            return true;
        } else if (!failed) {
            return !endsWithWork;
        } else if (!isOutage(hold.failure)) {
            return task.backOff(hold.failure);
        }
        log("campaigns again", hold);
        task.pause(rerunDelay());
        return true;
    }

    /** Logs the exception of the last run, unless it only shows that the work has stopped as it was asked to. */
    private void log(String reaction, HoldState hold) {
        Throwable error = hold.failure;
        boolean isStop = error instanceof InterruptedException || error instanceof LostException;
        LostException loss = hold.scope.loss();
        if (isStop && loss != null) {
            task.log(reaction, loss.about(hold));
        } else if (error != null && !(isStop && (hold.knownLoss() != null || hold.run.interruptedByHandover))) {
            task.log(reaction, error);
        }
    }

    private static boolean isOutage(Throwable error) {
        Set<Throwable> seen = new HashSet<>();
        for (Throwable cause = error; cause != null && seen.add(cause); cause = cause.getCause()) {
            if (cause instanceof UnavailableException
                    || cause instanceof OutcomeUnknownException
                    || cause instanceof LostException lost && OUTAGE_LOSSES.contains(lost.code())) {
                return true;
            }
        }
        return false;
    }

    /** The work may fail again at once, for example on a call to another cluster. */
    private static long rerunDelay() {
        return Clock.millis(ThreadLocalRandom.current().nextLong(200, 400));
    }

    /** Ends the wait for a term, or tells the leader's work to stop. Does not block. */
    void stop() {
        if (!task.stop()) {
            return;
        }
        Hold current = term;
        if (current != null) {
            current.state.dismiss(STOPPING);
        }
        synchronized (this) {
            if (waiting) {
                task.interrupt();
            }
        }
    }
}
