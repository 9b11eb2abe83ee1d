package baton;

/** Work that {@link Client#close} waits for, until the work is closed or its thread ends. */
public final class RunningWork implements AutoCloseable {
    final Thread thread = Thread.currentThread();
    final String name;
    /** Null for the work of {@link Client#beginWork}. */
    final Grant grant;
    /** Whether the work is only a hold, which does not delay a shutdown that its own thread asks for. */
    volatile boolean bare;

    private final Shutdown shutdown;

    RunningWork(Shutdown shutdown, String name, Grant grant, boolean bare) {
        this.shutdown = shutdown;
        this.name = name;
        this.grant = grant;
        this.bare = bare;
    }

    /** Ends the work. Any thread may call this method, and further calls do nothing. */
    @Override
    public void close() {
        shutdown.end(this);
    }
}
