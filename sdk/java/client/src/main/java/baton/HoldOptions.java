package baton;

import java.time.Duration;

/**
 * The settings of an acquisition that the server does not see.
 *
 * @param nested whether the hold is nested in the acquiring thread's work
 * @param maxHold maximum hold time in nanoseconds, or 0 for none
 * @param backgroundRelease whether closing the hold returns without waiting for the cluster
 */
record HoldOptions(boolean nested, long maxHold, boolean backgroundRelease) {
    static final HoldOptions NESTED = new HoldOptions(true, 0, false);
    static final HoldOptions DETACHED = NESTED.detached();

    HoldOptions detached() {
        return new HoldOptions(false, maxHold, backgroundRelease);
    }

    HoldOptions withMaxHold(Duration limit) {
        return new HoldOptions(nested, Clock.millis(Arguments.positiveMillis("maxHold", limit)), backgroundRelease);
    }

    HoldOptions withBackgroundRelease() {
        return new HoldOptions(nested, maxHold, true);
    }
}
