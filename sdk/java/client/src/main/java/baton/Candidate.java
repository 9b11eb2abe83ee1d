package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.HashSet;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;

/** A running campaign that survives outages and losses. See {@link Election#run} and {@link Election#candidate}. */
public final class Candidate implements AutoCloseable {
    private static final LostException STOPPING =
            new LostException(LostException.Code.RELEASED, "the candidate is stopping");
    private static final LostException RESIGNING =
            new LostException(LostException.Code.RELEASED, "the candidate is resigning");
    /** The losses that the client decides before the server does. */
    private static final Set<LostException.Code> LOCAL_LOSSES =
            Set.of(LostException.Code.RENEWAL_FAILED, LostException.Code.SUSPENDED, LostException.Code.TIME_LIMIT);
    /** The losses that an outage causes. */
    private static final Set<LostException.Code> OUTAGE_LOSSES =
            Set.of(LostException.Code.RENEWAL_FAILED, LostException.Code.SUSPENDED);
    /** The wait for a term also polls, because nothing announces a refused handover or the end of the thread. */
    private static final long POLL_INTERVAL = Clock.millis(100);

    private final Acquirable candidacy;
    private final Task task;
    private final Consumer<Boolean> onChange;
    private final Waiters waiters = new Waiters();
    private volatile Hold term;
    /** The last term whose work has returned and whose release has been attempted. */
    private volatile Hold served;

    /** Takes either the work of each term or a listener. */
    Candidate(Acquirable candidacy, Acquirable.Action<Exception> work, Consumer<Boolean> onChange) {
        this.candidacy = candidacy;
        this.onChange = onChange;
        Acquirable.Action<Exception> lead = work == null ? this::announce : work;
        task = new Task(candidacy.context, "candidate");
        task.start(() -> task.supervise(() -> campaign(lead)), new Shutdown.Loop(this::stop, 0));
    }

    private void campaign(Acquirable.Action<Exception> lead) {
        if (term != null) {
            // The failure that caused this restart may have skipped the release.
            term.release(Transport.ALLOWANCE);
        }
        while (!task.isStopping()) {
            task.enter();
            try {
                term = candidacy.acquire();
            } catch (InterruptedException e) {
                continue;
            } catch (BatonException e) {
                if (task.isLost() || task.isStopping()) {
                    return;
                } else if (e.isPermanent()) {
                    throw e;
                }
                Threads.LOG.log(Level.WARNING, "cannot campaign, retrying: " + e.getMessage());
                task.pause();
                continue;
            }
            try {
                waiters.wake();
                if (task.isStopping()) {
                    term.release(Transport.ALLOWANCE);
                } else if (!serve(term, lead)) {
                    return;
                }
            } finally {
                served = term;
                waiters.wake();
            }
        }
    }

    /** The work of a candidate that has a listener. */
    private void announce(Hold leadership) {
        // Whatever the listener starts is not nested in the term.
        task.enter();
        Threads.shielded(() -> onChange.accept(true));
        while (!task.isStopping() && leadership.knownLoss() == null && !leadership.hasEnded()) {
            try {
                leadership.awaitEnd();
            } catch (InterruptedException e) {
                continue;
            }
        }
        // The interrupt that signals the end of the term must not cut the listener's cleanup short.
        Thread.interrupted();
        Threads.shielded(() -> onChange.accept(false));
        // The server may still count the term as held, and the leader's work needs the margin to stop.
        LostException loss = leadership.knownLoss();
        if (loss != null && LOCAL_LOSSES.contains(loss.code())) {
            task.pause(leadership.session.stopMargin);
        }
    }

    /** Runs the work again each time the term outlasts an outage. */
    private static void leadAndResume(Hold leadership, Acquirable.Action<Exception> lead) throws Exception {
        while (true) {
            try {
                lead.run(leadership);
            } catch (Exception e) {
                if (resumes(leadership, e)) {
                    continue;
                }
                throw e;
            }
            if (!resumes(leadership, null)) {
                return;
            }
        }
    }

    /** Returns whether the term continues after its work has returned, or thrown {@code error}. */
    private static boolean resumes(Hold leadership, Exception error) {
        // Applies a deadline that has passed unnoticed.
        leadership.session.loss();
        Hold.Phase phase = leadership.phase();
        boolean inDoubt = phase == Hold.Phase.HELD && leadership.session.grace > 0 && isOutage(error);
        if (!inDoubt && phase != Hold.Phase.SUSPENDED) {
            return false;
        } else if (error != null) {
            log("confirming the term", error);
        }
        try {
            leadership.reconfirm(rerunDelay());
            // The work may have left a lost hold open.
            leadership.scope.enter();
            return true;
        } catch (LostException | InterruptedException e) {
            return false;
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

    private static void log(String reaction, Exception error) {
        boolean expected = error instanceof BatonException || error instanceof InterruptedException;
        Threads.LOG.log(Level.WARNING, reaction + ": " + Threads.describe(error), expected ? null : error);
    }

    /** Runs one term, and returns false if the work has ended it for good. */
    private boolean serve(Hold leadership, Acquirable.Action<Exception> lead) {
        try {
            Acquirable.perform(leadership, Acquirable.withoutResult(hold -> leadAndResume(hold, lead)));
            return onChange != null || leadership.knownLoss() != null || leadership.surrendered;
        } catch (Error e) {
            if (e != leadership.failure) {
                throw e;
            }
            task.fail(e);
            return false;
        } catch (Exception e) {
            if (task.isLost() || task.isStopping() || leadership.surrendered || leadership.knownLoss() == RESIGNING) {
                return true;
            } else if (leadership.knownLoss() == null && !isOutage(e)) {
                task.fail(e);
                return false;
            }
            log("campaigning again", e);
            if (leadership.knownLoss() == null) {
                task.pause(rerunDelay());
            }
            return true;
        }
    }

    /** Reads the clock, and returns whether this candidate leads. */
    public boolean isLeader() {
        return leadership().isPresent();
    }

    /** Reads the clock, and returns the current term if this candidate leads. */
    public Optional<Hold> leadership() {
        return Optional.ofNullable(term).filter(Hold::isHeld);
    }

    /** Like {@link #awaitLeadership(Duration)}, without a timeout. */
    public Hold awaitLeadership() throws InterruptedException, ExecutionException {
        return awaitLeadershipUntil(Clock.NEVER);
    }

    /**
     * Returns the current or next term.
     *
     * @throws BusyException if the timeout passes; the campaign continues
     * @throws UnavailableException instead, if the cluster does not respond within one more second
     * @throws ExecutionException if the candidate has failed, as in {@link #await}
     * @throws ClosedException if the candidate has stopped without a failure
     */
    public Hold awaitLeadership(Duration timeout) throws InterruptedException, ExecutionException {
        return awaitLeadershipUntil(Clock.after(timeout));
    }

    private Hold awaitLeadershipUntil(long deadline) throws InterruptedException, ExecutionException {
        while (true) {
            Hold current = term;
            if (current != null && current.isHeld()) {
                return current;
            } else if (task.hasEnded()) {
                task.await();
                throw new ClosedException("the candidate has stopped");
            } else if (Clock.until(deadline) <= 0) {
                // Only the cluster can tell a wait behind another leader from an outage.
                Call probe = new Call("/v1/line", Hold.resourceOf(candidacy.request), Clock.after(Transport.ALLOWANCE));
                candidacy.context.transport.runInterruptibly(probe);
                throw new BusyException(
                        "the candidate does not lead " + Hold.describe(candidacy.request) + " after the timeout");
            }
            waiters.await(Math.min(Clock.after(POLL_INTERVAL), deadline), () -> term != current);
        }
    }

    /**
     * Ends the current or suspended term, if any, as {@link #close} does. The candidate then campaigns again. Called
     * from the work or the listener, it returns at once.
     */
    public void resign() throws InterruptedException {
        Hold current = term;
        if (current == null) {
            return;
        }
        current.dismiss(RESIGNING);
        waiters.await(Clock.NEVER, () -> term != current || served == current || task.isCurrentThread());
    }

    /**
     * Waits until the candidate has stopped.
     *
     * @throws ExecutionException if the work threw an exception without a loss or an outage, the cluster refused the
     *     campaign, or an enclosing hold was lost
     */
    public void await() throws InterruptedException, ExecutionException {
        task.await();
    }

    private void stop() {
        if (!task.stop()) {
            return;
        }
        Hold current = term;
        boolean leads = current != null && current.isHeld();
        // A suspended term is dismissed too, so that it does not resume.
        if (leads || current != null && !current.surrendered) {
            current.dismiss(STOPPING);
        }
        if (!leads) {
            task.interrupt();
        }
    }

    /** Signals a loss to the work, waits for it to return, and resigns. */
    @Override
    public void close() {
        stop();
        task.joinUnlessExiting();
    }
}
