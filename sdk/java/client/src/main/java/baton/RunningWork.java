package baton;

/** Work that {@link Client#close} waits for, until the work is closed. */
public final class RunningWork implements AutoCloseable {
    final Thread thread = Thread.currentThread();
    final String name;
    /** Null for the work of {@link Client#beginWork}. */
    final GrantState grant;

    private final Shutdown shutdown;

    RunningWork(Shutdown shutdown, String name, GrantState grant) {
        this.shutdown = shutdown;
        this.name = name;
        this.grant = grant;
    }

    /** Ends the work. Any thread may call this method, and further calls do nothing. */
    @Override
    public void close() {
        shutdown.end(this);
    }
}
