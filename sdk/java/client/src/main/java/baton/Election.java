package baton;

import java.time.Duration;
import java.util.Optional;
import java.util.function.Consumer;

/** A leader election. Candidates lead in FIFO order. */
public final class Election {
    private final Context context;
    private final String name;
    private final long maxHold;

    /**
     * The leader of one term.
     *
     * @param token fencing token, which is greater in each later term
     * @param value the value that the leader proclaims, such as its address
     * @param label description of the leader's process
     */
    public record Leader(long token, String value, String label) {}

    Election(Context context, String name, long maxHold) {
        this.context = context;
        this.name = name;
        this.maxHold = maxHold;
    }

    /** Returns a view whose terms have a {@linkplain Acquirable#maxHold maximum hold time}. */
    public Election maxHold(Duration limit) {
        return new Election(context, name, Acquirable.maxHoldNanos(limit));
    }

    /** Returns a candidacy for one term, such as {@code campaign(address).acquire()}. */
    public Acquirable campaign(String value) {
        return new Acquirable(context, Json.of("election", name).with("value", value), true, maxHold);
    }

    /**
     * Campaigns in a background thread, and runs {@code lead} in each term. A loss interrupts {@code lead}, and the
     * candidate campaigns again once it has returned. If {@code lead} ends without a loss, the candidate resigns and
     * stops.
     */
    public Candidate run(String value, Acquirable.Action<Exception> lead) {
        return new Candidate(campaign(value), lead);
    }

    /** Returns the current leader, if there is one. */
    public Optional<Leader> leader() {
        return context.transport.read("/v1/line", Json.of("election", name)).list("places", Json.class).stream()
                .filter(place -> place.flag("holds"))
                .findFirst()
                .map(Election::leaderOf);
    }

    /** Follows the leader. The watch may skip terms, and goes back only after a cluster reset or restore. */
    public Watch<Optional<Leader>> observe(Consumer<Optional<Leader>> listener) {
        return new Watch<>(
                context,
                "/v1/election/observe",
                Json.of("election", name),
                message -> Optional.of(message).filter(m -> m.has("leader")).map(m -> leaderOf(m.object("leader"))),
                listener);
    }

    private static Leader leaderOf(Json place) {
        return new Leader(place.number("fencing_token"), place.text("value"), place.text("label"));
    }
}
