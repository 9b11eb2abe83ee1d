package baton;

import java.time.Duration;
import java.util.Optional;

/**
 * The result of {@link Client#health}.
 *
 * @param state state of the session
 * @param timeLeft time until the session is lost unless a renewal succeeds, or zero without a session
 * @param error why the client is not healthy, or empty if it is
 */
public record Health(SessionState state, Duration timeLeft, Optional<BatonException> error) {
    /** Returns whether the session is {@link SessionState#CONNECTED}, and no background work is failing or hung. */
    public boolean healthy() {
        return state == SessionState.CONNECTED && error.isEmpty();
    }
}
