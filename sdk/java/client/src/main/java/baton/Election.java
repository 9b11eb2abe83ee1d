package baton;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** A leader election. Candidates lead in order of priority, and then in FIFO order. */
public final class Election {
    private final Context context;
    private final Json request;
    private final HoldOptions options;

    /**
     * The leader of one term.
     *
     * @param token fencing token, which is greater in each later term
     * @param value the value that the leader proclaims, such as its address
     * @param label description of the leader's process
     */
    public record Leader(long token, String value, String label) {}

    Election(Context context, Json request, HoldOptions options) {
        this.context = context;
        this.request = request;
        this.options = options;
    }

    /** Returns a view whose terms have a {@linkplain Acquirable#maxHold maximum hold time}. */
    public Election maxHold(Duration limit) {
        return new Election(context, request, options.withMaxHold(limit));
    }

    /**
     * Returns a view whose candidates have a priority, from 0 (elected first) to 65535. Candidates without one are
     * elected before all others. A priority never preempts a leader.
     */
    public Election priority(int priority) {
        if (priority < 0 || priority > 65535) {
            throw new InvalidException("invalid priority " + priority + ": must be from 0 to 65535");
        }
        return new Election(context, request.copy().with("priority", priority), options);
    }

    /** Returns a candidacy for one term, such as {@code campaign(address).acquire()}. */
    public Acquirable campaign(String value) {
        return new Acquirable(context, request.copy().with("value", value), options);
    }

    /**
     * Campaigns in a background thread, and runs {@code lead} in each term. A loss interrupts {@code lead}, and the
     * candidate campaigns again once it has returned. If {@code lead} returns without a loss, a handover or {@link
     * Candidate#resign}, the candidate resigns and stops. If it throws, the candidate resigns after one stop margin,
     * and {@linkplain Candidate campaigns again}.
     *
     * <p>Each call gets its own handle, whose {@link Hold#whenLost} completes when the call ends. With a {@linkplain
     * Client.Builder#sessionGrace grace period}, if {@code lead} ends during a suspension or throws an outage error,
     * even as a cause, the candidate confirms the hold and runs {@code lead} again with the same token.
     */
    public Candidate run(String value, Acquirable.Action<Exception> lead) {
        return new Candidate(campaign(value), Objects.requireNonNull(lead, "lead"), null);
    }

    /** Campaigns in a background thread, again after each term, until the candidate is closed. */
    public Candidate candidate(String value) {
        return candidate(value, leads -> {});
    }

    /**
     * Like {@link #candidate(String)}, and passes true to {@code onChange} when a term begins and false when it ends.
     * A suspension or a refused handover ends a term, and the next one can have the same token.
     *
     * <p>The calls run in order, in the candidate's thread. The end of the term interrupts a call with true, and an
     * exception of that call ends the term. The candidate resigns only after the call with false has returned.
     * {@link Client#health} reports {@link BusyException} while that takes longer than the close timeout.
     */
    public Candidate candidate(String value, Consumer<Boolean> onChange) {
        Objects.requireNonNull(onChange, "onChange");
        return candidate(value, (leads, _) -> onChange.accept(leads));
    }

    /** Like {@link #candidate(String, Consumer)}, and also passes the term's handle to both calls. */
    public Candidate candidate(String value, BiConsumer<Boolean, Hold> onChange) {
        return new Candidate(campaign(value), null, Objects.requireNonNull(onChange, "onChange"));
    }

    /** Returns the leader as the holder, and the other candidates as waiters. */
    public LockStatus status() {
        return campaign("").status();
    }

    /** Returns the foreign keys, as {@link Acquirable#blockers} does. */
    public List<LockStatus.Blocker> blockers() {
        return campaign("").blockers();
    }

    /** Completes {@link Hold#whenReleaseRequested} for the leader. Returns 1, or 0 if there is no leader. */
    public int askToRelease(String reason) {
        return campaign("").askToRelease(reason);
    }

    /** Returns the current leader, if there is one. */
    public Optional<Leader> leader() {
        return readHolder(context, request).map(Election::leaderOf);
    }

    static Optional<Json> readHolder(Context context, Json request) {
        return context.transport.read("/v1/line", HoldState.resourceOf(request)).list("places", Json.class).stream()
                .filter(place -> place.flag("holds"))
                .findFirst();
    }

    /** Follows the leader. The watch may skip terms, and goes back only after a cluster reset or restore. */
    public Watch<Optional<Leader>> observe(Consumer<Optional<Leader>> listener) {
        return new Watch<>(
                context,
                "/v1/election/observe",
                HoldState.resourceOf(request),
                message -> Optional.of(message).filter(m -> m.has("leader")).map(m -> leaderOf(m.object("leader"))),
                listener);
    }

    static Leader leaderOf(Json place) {
        return new Leader(place.number("fencing_token"), place.text("value"), place.text("label"));
    }
}
