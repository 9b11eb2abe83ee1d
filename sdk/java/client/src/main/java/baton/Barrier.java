package baton;

import java.time.Duration;

/** A barrier, which blocks its waiters while it is closed. A new barrier is open. */
public final class Barrier {
    private final Transport transport;
    private final String name;

    Barrier(Transport transport, String name) {
        this.transport = transport;
        this.name = name;
    }

    /** Closes the barrier. It stays closed until a client opens it. */
    public void close() {
        transport.write("/v1/barrier/close", Json.of("barrier", name));
    }

    /** Opens the barrier and unblocks all waiters. */
    public void open() {
        transport.write("/v1/barrier/open", Json.of("barrier", name));
    }

    /** Waits until the barrier is open. */
    public void await() throws InterruptedException {
        awaitUntil(Clock.NEVER);
    }

    /** Waits until the barrier is open, and returns false if the timeout passes first. */
    public boolean await(Duration timeout) throws InterruptedException {
        return awaitUntil(Clock.after(timeout));
    }

    private boolean awaitUntil(long deadline) throws InterruptedException {
        return transport.await("/v1/barrier/wait", Json.of("barrier", name), deadline, state -> state.flag("open"));
    }
}
