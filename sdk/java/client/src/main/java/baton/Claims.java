package baton;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.function.Consumer;

/** Reconciles the jobs that a session runs with the claims that the server reports for it. */
final class Claims {
    private final Map<Long, Consumer<LostException>> running = new HashMap<>();
    private final TreeSet<Long> polls = new TreeSet<>();
    /** For each unknown claim, the last poll that had begun when the claim was first reported. */
    private final Map<Long, Long> unknown = new HashMap<>();

    private long lastPoll;

    /** Records that a poll is about to be sent. End it only after its jobs have been added. */
    synchronized long beginPoll() {
        polls.add(++lastPoll);
        return lastPoll;
    }

    synchronized void endPoll(long poll) {
        polls.remove(poll);
    }

    synchronized void add(long token, Consumer<LostException> onLoss) {
        running.put(token, onLoss);
    }

    synchronized void remove(long token) {
        running.remove(token);
    }

    /**
     * Signals the jobs whose claims have ended, and returns the claims that no poll accounts for. A frozen member can
     * create such a claim by serving an old attempt late, and it would last as long as the session.
     */
    synchronized List<Json> reconcile(Json report) {
        Map<Long, Json> listed = new HashMap<>();
        report.list("jobs", Json.class).forEach(claim -> listed.put(claim.number("fencing_token"), claim));
        running.forEach((token, onLoss) -> {
            if (token <= report.number("revision") && !listed.containsKey(token)) {
                onLoss.accept(new LostException(
                        LostException.Code.JOB_REMOVED, "it was cancelled, or another client ended its claim"));
            }
        });
        listed.keySet().removeAll(running.keySet());
        unknown.keySet().retainAll(listed.keySet());
        listed.keySet().forEach(token -> unknown.putIfAbsent(token, lastPoll));
        listed.keySet().removeIf(token -> polls.floor(unknown.get(token)) != null);
        return List.copyOf(listed.values());
    }
}
