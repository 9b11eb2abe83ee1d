package baton;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;

/** Derives a client's state from its current session, and reports each change to the listeners. */
final class StateTracker {
    private final Threads threads;
    private final List<Consumer<SessionState>> listeners = new CopyOnWriteArrayList<>();
    private Session session;
    private volatile SessionState state = SessionState.IDLE;

    StateTracker(Threads threads) {
        this.threads = threads;
    }

    Subscription subscribe(Consumer<SessionState> listener) {
        // The wrapper gives each subscription of the same listener its own identity.
        Consumer<SessionState> entry = listener::accept;
        listeners.add(entry);
        return () -> listeners.remove(entry);
    }

    synchronized void follow(Session opened) {
        // The thread that ended the previous session may not have reported that yet.
        update();
        session = opened;
        update();
    }

    /** Reports any change, and returns the state. */
    synchronized SessionState update() {
        if (session != null) {
            moveTo(session.state());
        }
        return state;
    }

    synchronized void close() {
        session = null;
        moveTo(SessionState.CLOSED);
    }

    boolean isClosed() {
        return state == SessionState.CLOSED;
    }

    private void moveTo(SessionState next) {
        if (next != state) {
            for (Consumer<SessionState> listener : listeners) {
                threads.report(() -> {
                    if (listeners.contains(listener)) {
                        listener.accept(next);
                    }
                });
            }
            state = next;
        }
    }
}
