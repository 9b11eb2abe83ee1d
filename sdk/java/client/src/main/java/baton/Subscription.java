package baton;

/** The registration of a listener. */
public interface Subscription extends AutoCloseable {
    /** Removes the listener. A call of the listener that has begun may still be running. */
    @Override
    void close();
}
