package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.ExecutionException;
import java.util.function.BiConsumer;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * A running campaign that survives outages and losses. See {@link Election#run} and {@link Election#candidate}.
 *
 * <p>After a refusal of the cluster or an exception of the leader's work, it logs the error and campaigns again within
 * 5 s. {@link Client#health} reports the error meanwhile. Only a call of {@link #await} makes such an error final.
 */
public final class Candidate implements AutoCloseable {
    private static final LostException RESIGNING =
            new LostException(LostException.Code.RELEASED, "the candidate is resigning");
    /** The wait for a term also polls, because nothing announces a callback's refused handover or the thread's end. */
    private static final long POLL_INTERVAL = Clock.millis(100);

    private final Acquirable candidacy;
    private final Context context;
    private final String workName;
    private final Task task;
    private final Campaign campaign;

    /** Takes either the work of each term or a listener. */
    Candidate(Acquirable candidacy, Acquirable.Action<Exception> work, BiConsumer<Boolean, Hold> listener) {
        this.candidacy = candidacy;
        context = candidacy.context;
        task = new Task(context, "candidate", "the candidate in " + HoldState.describe(candidacy.request));
        workName = work != null ? "callback" : "listener";
        Acquirable.Action<Exception> lead = work != null ? work : term -> announce(term, listener);
        campaign = new Campaign(candidacy, task, lead, work != null);
        task.start(() -> task.supervise(campaign::run), new Shutdown.Loop(campaign::stop, 0));
    }

    /** The work of a candidate that has a listener. Throws the exception of the listener's first call. */
    private void announce(Hold term, BiConsumer<Boolean, Hold> listener) {
        Run run = term.run();
        Supplier<Optional<BatonException>> healthCheck = () -> checkListener(run);
        context.healthChecks.add(healthCheck);
        // Whatever the listener starts is not nested in the term.
        task.enter();
        try {
            listener.accept(true, term);
            Threads.uninterruptibly(() -> term.state.waiters.await(Clock.NEVER, run::hasEnded));
        } finally {
            run.end();
            // The interrupt that signals the end of the term must not cut the listener's cleanup short.
            Thread.interrupted();
            Threads.shielded(() -> listener.accept(false, term));
            context.healthChecks.remove(healthCheck);
        }
    }

    /** Fails once the listener has kept the candidate in an ended term for longer than the close timeout. */
    private Optional<BatonException> checkListener(Run run) {
        if (!run.isSignalled() || Clock.now() - run.signalledAt() <= context.settings.closeTimeout) {
            return Optional.empty();
        }
        return Optional.of(new BusyException("the listener of the candidate in " + HoldState.describe(candidacy.request)
                + " has not returned within the close timeout after the end of its term"));
    }

    /** Reads the clock, and returns whether this candidate leads. */
    public boolean isLeader() {
        return leadership().isPresent();
    }

    /** Reads the clock, and returns the current term if this candidate leads. */
    public Optional<Hold> leadership() {
        return Optional.ofNullable(campaign.term).filter(Hold::isHeld);
    }

    /**
     * Returns the leader, which is this candidate exactly while {@link #isLeader} is true. A leader makes no call. Any
     * other candidate asks the cluster, and names another leader or none.
     */
    public Optional<Election.Leader> leader() {
        return ownLeadership().or(() -> {
            Optional<Json> holder = Election.readHolder(context, candidacy.request);
            return ownLeadership()
                    .or(() -> holder.filter(place -> !isOwn(place)).map(Election::leaderOf));
        });
    }

    private Optional<Election.Leader> ownLeadership() {
        return leadership().map(term -> new Election.Leader(term.token(), term.state.value, context.settings.label()));
    }

    /** The cluster knows of a term before the candidate does, and for longer. */
    private boolean isOwn(Json place) {
        Hold last = campaign.term;
        return last != null && last.token() == place.number("fencing_token")
                || context.sessionId().equals(OptionalLong.of(place.number("session")))
                        && place.text("value").equals(candidacy.request.text("value"));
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
     * @throws ExecutionException with the cluster's current refusal, which does not end the campaign, or if the
     *     candidate has failed, as in {@link #await}
     * @throws ClosedException if the candidate has stopped without a failure
     */
    public Hold awaitLeadership(Duration timeout) throws InterruptedException, ExecutionException {
        return awaitLeadershipUntil(Clock.after(timeout));
    }

    private Hold awaitLeadershipUntil(long deadline) throws InterruptedException, ExecutionException {
        while (true) {
            Hold current = campaign.term;
            BatonException refusal = campaign.refusal;
            if (current != null && current.isHeld()) {
                return current;
            } else if (task.hasEnded()) {
                task.await();
                throw new ClosedException("the candidate has stopped");
            } else if (refusal != null) {
                throw new ExecutionException(refusal);
            } else if (Clock.until(deadline) <= 0) {
                // Only the cluster can tell a wait behind another leader from an outage.
                Call probe =
                        new Call("/v1/line", HoldState.resourceOf(candidacy.request), Clock.after(Transport.ALLOWANCE));
                context.transport.runInterruptibly(probe);
                throw new BusyException(
                        "the candidate does not lead " + HoldState.describe(candidacy.request) + " after the timeout");
            }
            campaign.waiters.await(Math.min(Clock.after(POLL_INTERVAL), deadline), () -> campaign.term != current);
        }
    }

    /**
     * Ends the current or suspended term, if any, as {@link #close} does. The candidate then campaigns again. Called
     * from the work or a listener, it returns at once. A thread for which the listener waits must call the term's
     * {@link Hold#close} instead, which waits for only one stop margin.
     */
    public void resign() throws InterruptedException {
        Hold current = campaign.term;
        if (current == null) {
            return;
        }
        current.state.dismiss(RESIGNING);
        BooleanSupplier isReleased = () -> campaign.term.state != current.state || campaign.served == current.state;
        if (mayWait() && !campaign.waiters.await(stopDeadline(), isReleased)) {
            logTimeout("resign");
        }
    }

    /** Allows for the release after work that takes the whole close timeout. */
    private long stopDeadline() {
        return Clock.plus(Clock.after(context.settings.closeTimeout), Transport.ALLOWANCE);
    }

    private void logTimeout(String method) {
        Threads.LOG.log(
                Level.WARNING,
                method + "() timed out, so " + HoldState.describe(candidacy.request) + " stays held until its "
                        + workName + " has returned");
    }

    /** Returns false in a thread that the release may be waiting for. */
    private boolean mayWait() {
        return !task.isCurrentThread() && !Listeners.includeCurrentThread();
    }

    /**
     * Waits until the candidate has stopped. Meanwhile, an error that is not an outage stops it instead of being
     * retried.
     *
     * @throws ExecutionException if the work threw an exception without a loss or an outage, the cluster refused the
     *     campaign, or an enclosing hold was lost
     */
    public void await() throws InterruptedException, ExecutionException {
        task.await();
    }

    /**
     * Signals a loss to the work, waits for it to return, and resigns. Called from the work or a listener, it returns
     * at once. After the {@linkplain Client.Builder#closeTimeout close timeout} plus 1 s, it logs a warning and returns
     * too. The term then lasts until the work has returned, or expires once the client is closed.
     */
    @Override
    public void close() {
        campaign.stop();
        if (mayWait() && !task.joinUnlessExiting(stopDeadline())) {
            logTimeout("close");
        }
    }
}
