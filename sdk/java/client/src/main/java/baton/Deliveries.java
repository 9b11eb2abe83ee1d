package baton;

import java.util.HashSet;
import java.util.Set;

/**
 * Retries a worker's outcomes until the server decides them, or until shortly after the grace period of a stop. The end
 * of the session does not end the retries: the server may still know the claim, and fences the call.
 */
final class Deliveries {
    private final Context context;
    private final Set<Call> running = new HashSet<>();
    private boolean limited;

    Deliveries(Context context) {
        this.context = context;
    }

    Json run(Call call) {
        Runnable refresh = call.refresh;
        call.cleanup = context.state() != SessionState.CONNECTED;
        call.refresh = () -> {
            refresh.run();
            call.cleanup = context.state() != SessionState.CONNECTED;
        };
        synchronized (this) {
            running.add(call);
            if (limited) {
                cancelSoon(call);
            }
        }
        try {
            return context.transport.run(call);
        } finally {
            synchronized (this) {
                running.remove(call);
            }
        }
    }

    /** Bounds the retries of all running and later calls. */
    synchronized void limit() {
        limited = true;
        running.forEach(this::cancelSoon);
    }

    private void cancelSoon(Call call) {
        context.threads.schedule(Transport.SHORT, call::cancel);
    }
}
