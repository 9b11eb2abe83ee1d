package baton;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReadWriteLock;

/** A lock. Its holds are exclusive unless they come from {@link #shared}, even within one client. */
public final class DistributedLock extends Acquirable {
    private final ThreadLocal<Map<String, ReentrantView.Entry>> owned;

    DistributedLock(
            Context context, Json request, HoldOptions options, ThreadLocal<Map<String, ReentrantView.Entry>> owned) {
        super(context, request, options);
        this.owned = owned;
    }

    @Override
    public DistributedLock maxHold(Duration limit) {
        return new DistributedLock(context, request, options.withMaxHold(limit), owned);
    }

    @Override
    public DistributedLock backgroundRelease() {
        return new DistributedLock(context, request, options.withBackgroundRelease(), owned);
    }

    /** Returns the read lock, which any number of clients hold together while none holds the exclusive lock. */
    public DistributedLock shared() {
        return inMode(true);
    }

    /** Returns a view whose holders and waiters publish {@code value} to other clients. */
    public DistributedLock withValue(String value) {
        return new DistributedLock(context, request.copy().with("value", value), options, owned);
    }

    /**
     * Returns this lock as a {@link Lock} without conditions. It is reentrant by thread, across all views of the same
     * lock in this client.
     *
     * <p>The interface has no loss signal. After a loss, a reentrant acquisition throws {@link LostException}, and so
     * does the last {@code unlock}, after releasing the lock.
     */
    public Lock asLock() {
        return new ReentrantView(this, owned);
    }

    /**
     * Returns the shared and the exclusive mode as a {@link ReadWriteLock}, each as in {@link #asLock}. An upgrade or a
     * downgrade throws {@link DeadlockException}.
     */
    public ReadWriteLock asReadWriteLock() {
        return new Pair(inMode(true).asLock(), inMode(false).asLock());
    }

    private DistributedLock inMode(boolean shared) {
        return new DistributedLock(context, request.copy().with("read", shared), options, owned);
    }

    private record Pair(Lock readLock, Lock writeLock) implements ReadWriteLock {}
}
