package baton;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.OptionalInt;
import java.util.stream.Stream;

/**
 * The state of a lock, semaphore or election.
 *
 * @param holders the holders, or the leader
 * @param waiters the waiters, in order of succession
 * @param limit total number of permits, if this is a semaphore that has a limit
 * @see Acquirable#blockers
 */
public record LockStatus(List<Participant> holders, List<Participant> waiters, OptionalInt limit) {
    /**
     * A holder or waiter.
     *
     * @param token fencing token; a candidate with a priority gets a new one when it is elected
     * @param session ID of the client's session
     * @param value the value that the client publishes
     * @param label description of the client's process
     * @param shared whether the lock is held or requested in shared mode
     * @param permits number of permits, or 0 unless this is a semaphore
     * @param priority priority of a waiting candidate, if it has one
     */
    public record Participant(
            long token, long session, String value, String label, boolean shared, int permits, OptionalInt priority) {}

    /**
     * A foreign key.
     *
     * @param key the key, with invalid UTF-8 replaced
     * @param token create revision of the key, which blocks the waiters that have a greater token
     * @param session ID of the key's lease, or 0 if it has none and so blocks until it is deleted
     * @param label label of that session, or ""
     */
    public record Blocker(String key, long token, long session, String label) {}

    static LockStatus from(Json line) {
        int limit = (int) line.number("limit");
        return new LockStatus(
                participants(line, true),
                participants(line, false),
                limit == 0 ? OptionalInt.empty() : OptionalInt.of(limit));
    }

    static List<Blocker> blockers(Json line) {
        return line.list("places", Json.class).stream()
                .filter(place -> !place.text("foreign_key").isEmpty())
                .map(place -> new Blocker(
                        new String(place.bytes("foreign_key"), StandardCharsets.UTF_8),
                        place.number("fencing_token"),
                        place.number("session"),
                        place.text("label")))
                .toList();
    }

    private static List<Participant> participants(Json line, boolean holding) {
        return Stream.of("places", "candidates")
                .flatMap(field -> line.list(field, Json.class).stream())
                .filter(place -> place.flag("holds") == holding
                        && place.text("foreign_key").isEmpty())
                .map(place -> new Participant(
                        place.number("fencing_token"),
                        place.number("session"),
                        place.text("value"),
                        place.text("label"),
                        place.flag("read"),
                        (int) place.number("permits"),
                        place.optionalInt("priority")))
                .toList();
    }
}
