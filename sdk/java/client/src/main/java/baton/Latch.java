package baton;

import java.time.Duration;

/** A countdown latch, which opens when a number of participants have arrived. */
public final class Latch {
    private final Transport transport;
    private final String name;
    private final int count;

    Latch(Transport transport, String name, int count) {
        this.transport = transport;
        this.name = name;
        this.count = Arguments.positive("count", count);
    }

    /** Records the arrival of a new participant, and returns how many are still missing. */
    public int arrive() {
        return arrive("");
    }

    /** Like {@link #arrive()}, but repeated arrivals of the same participant count once. */
    public int arrive(String who) {
        return (int)
                transport.write("/v1/latch/arrive", request().with("who", who)).number("missing");
    }

    /** Waits until the latch is open. */
    public void await() throws InterruptedException {
        awaitUntil(Clock.NEVER);
    }

    /** Waits until the latch is open, and returns false if the timeout passes first. */
    public boolean await(Duration timeout) throws InterruptedException {
        return awaitUntil(Clock.after(timeout));
    }

    /** Deletes the count and all arrivals, so that the latch can be reused. */
    public void reset() {
        transport.write("/v1/latch/reset", Json.of("latch", name));
    }

    private boolean awaitUntil(long deadline) throws InterruptedException {
        return transport.await("/v1/latch/wait", request(), deadline, state -> state.number("missing") == 0);
    }

    private Json request() {
        return Json.of("latch", name).with("count", count);
    }
}
