package baton;

import java.util.Optional;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;

/** Paces the retries of one candidate, worker or registration, and fails the client's health check meanwhile. */
final class Retries {
    private static final long FIRST_DELAY = Clock.millis(400);
    private static final long DELAY_MAX = Clock.millis(5000);
    /** The time without a failure after which the delay starts over. */
    private static final long STABLE_AFTER = Clock.millis(60_000);

    private final Context context;
    private final String name;
    private volatile BatonException error;
    private final Supplier<Optional<BatonException>> healthCheck = () -> Optional.ofNullable(error);
    private long delay;
    private long failedAt;

    Retries(Context context, String name) {
        this.context = context;
        this.name = name;
    }

    /** Returns whether an error can be the result of an outage, which the session's state already reports. */
    static boolean isTransient(BatonException error) {
        return error instanceof UnavailableException
                || error instanceof OutcomeUnknownException
                || error instanceof LostException
                || error.getClass() == BatonException.class;
    }

    synchronized void fail(Throwable cause) {
        error = cause instanceof BatonException own ? own : wrap(cause);
        context.healthChecks.add(healthCheck);
        delay = Clock.now() - failedAt < STABLE_AFTER ? Math.clamp(2 * delay, FIRST_DELAY, DELAY_MAX) : FIRST_DELAY;
        failedAt = Clock.now();
    }

    private BatonException wrap(Throwable cause) {
        BatonException wrapped = new BatonException(name + " has failed: " + Threads.describe(cause), "");
        wrapped.initCause(cause);
        return wrapped;
    }

    boolean isFailing() {
        return error != null;
    }

    /** Returns the time to wait after the latest failure. */
    synchronized long delay() {
        return (long) (delay * ThreadLocalRandom.current().nextDouble(0.5, 1));
    }

    /** Records that the cluster has accepted a retry, or that the work has ended. */
    synchronized void recover() {
        if (error != null) {
            error = null;
            context.healthChecks.remove(healthCheck);
        }
    }
}
