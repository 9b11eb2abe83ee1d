package baton;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Consumer;

/** Reconciles the jobs that a session runs with the claims that the server reports for it. */
final class Claims {
    /** Identifies a claim. The jobs that one call has claimed share their token. */
    record Key(String queue, String id, long token) {
        static Key of(Json claim) {
            return new Key(claim.text("queue"), claim.text("id"), claim.number("fencing_token"));
        }

        /** Returns a request that names the claim. */
        Json toRequest() {
            return Json.of("queue", queue).with("id", id).with("fencing_token", token);
        }
    }

    private final Map<Key, Consumer<LostException>> running = new HashMap<>();
    private final TreeSet<Long> polls = new TreeSet<>();
    /** For each unknown claim, the last poll that had begun when the claim was first reported. */
    private final Map<Key, Long> unknown = new HashMap<>();

    private long lastPoll;

    /** Records that a poll is about to be sent. End it only after its jobs have been added. */
    synchronized long beginPoll() {
        polls.add(++lastPoll);
        return lastPoll;
    }

    synchronized void endPoll(long poll) {
        polls.remove(poll);
    }

    synchronized void add(Key claim, Consumer<LostException> onLoss) {
        running.put(claim, onLoss);
    }

    synchronized void remove(Key claim) {
        running.remove(claim);
    }

    /**
     * Signals the jobs whose claims have ended, and returns the claims that no poll accounts for. A frozen member can
     * create such a claim by serving an old attempt late, and it would last as long as the session.
     */
    synchronized List<Key> reconcile(Json report) {
        Set<Key> listed = new HashSet<>();
        report.list("jobs", Json.class).forEach(claim -> listed.add(Key.of(claim)));
        running.forEach((claim, onLoss) -> {
            if (claim.token() <= report.number("revision") && !listed.contains(claim)) {
                onLoss.accept(new LostException(
                        LostException.Code.JOB_REMOVED, "it was cancelled, or another client ended its claim"));
            }
        });
        listed.removeAll(running.keySet());
        unknown.keySet().retainAll(listed);
        listed.forEach(claim -> unknown.putIfAbsent(claim, lastPoll));
        listed.removeIf(claim -> polls.floor(unknown.get(claim)) != null);
        return List.copyOf(listed);
    }
}
