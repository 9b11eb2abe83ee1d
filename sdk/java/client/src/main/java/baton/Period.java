package baton;

import java.util.HashSet;
import java.util.Set;

/** A span of a session's life. Its end cancels the calls that run in it. */
final class Period {
    private final Set<Call> calls = new HashSet<>();
    private volatile LostException cause;

    /** Returns the suspension or loss that has ended the period, or null. */
    LostException cause() {
        return cause;
    }

    /** Idempotent. */
    synchronized void end(LostException loss) {
        if (cause == null) {
            cause = loss;
        }
        calls.forEach(Call::cancel);
    }

    synchronized void add(Call call) {
        calls.add(call);
        if (cause != null) {
            call.cancel();
        }
    }

    synchronized void remove(Call call) {
        calls.remove(call);
    }
}
