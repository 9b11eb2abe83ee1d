package baton;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * A resource that clients hold: a lock, permits of a semaphore, or the leadership of an election. Instances are
 * immutable and cheap, and make no call until they are acquired. Waiters are served in FIFO order.
 *
 * <p>A wait that can never end, such as one for a lock that the thread already holds and has not {@link #detached},
 * throws {@link DeadlockException}.
 *
 * <p>A hold depends on the holds that its thread already has, and on the thread's job or shard. Once one of them is
 * lost, so is the nested hold, and further acquisitions throw {@link LostException} until the lost hold is closed.
 */
public sealed class Acquirable permits DistributedLock, DistributedSemaphore {
    final Context context;
    final HoldOptions options;
    /** Changes only with a semaphore's limit. */
    volatile Json request;

    /**
     * Work that runs under a hold and has a result.
     *
     * @param <T> type of the result
     * @param <E> checked exception of the work
     */
    @FunctionalInterface
    public interface Computation<T, E extends Exception> {
        /** Does the work. A loss interrupts the thread. */
        T call(Hold hold) throws E, InterruptedException;
    }

    /**
     * Work that runs under a hold.
     *
     * @param <E> checked exception of the work
     */
    @FunctionalInterface
    public interface Action<E extends Exception> {
        /** Does the work. A loss interrupts the thread. */
        void run(Hold hold) throws E, InterruptedException;
    }

    Acquirable(Context context, Json request, HoldOptions options) {
        this.context = context;
        this.request = request;
        this.options = options;
    }

    /**
     * Returns a view whose holds are lost with {@link LostException.Code#TIME_LIMIT} this long after the grant. One
     * {@linkplain Client.Builder#stopMargin stop margin} later, the client releases such a hold <b>even if its work is
     * still running</b>. Holds that are nested in it only get the loss signal.
     */
    public Acquirable maxHold(Duration limit) {
        return new Acquirable(context, request, options.withMaxHold(limit));
    }

    /**
     * Returns a view whose holds are released without waiting for the cluster. {@link Hold#close} then reports only a
     * loss that the client already knows of. The release travels with the client's next acquisition, or alone after
     * 1 ms, so a busy caller needs one round trip per lock.
     */
    public Acquirable backgroundRelease() {
        return new Acquirable(context, request, options.withBackgroundRelease());
    }

    /** Returns a view whose holds are outside the thread's nesting, for other threads or for asynchronous code. */
    public final Acquirable detached() {
        return new Acquirable(context, request, options.detached());
    }

    /** Waits for the resource without a timeout. Once the request has reached the cluster, it outlasts an outage. */
    public final Hold acquire() throws InterruptedException {
        return new Hold(acquisition(Clock.NEVER).run());
    }

    /**
     * Waits for the resource. At the timeout, the client asks the cluster, which has one more second to respond. A
     * timeout of zero or less only tries, within the {@linkplain Client.Builder#timeout client's timeout}.
     *
     * @throws BusyException if the cluster reports at the timeout that the resource is held
     * @throws UnavailableException if the cluster does not respond in time
     */
    public final Hold acquire(Duration timeout) throws InterruptedException {
        return new Hold(acquisition(Clock.nanos(timeout)).run());
    }

    /** Acquires the resource if it is free. */
    public final Optional<Hold> tryAcquire() {
        try {
            return Optional.of(new Hold(Threads.uninterruptibly(acquisition(0)::run)));
        } catch (BusyException e) {
            return Optional.empty();
        }
    }

    /** Waits for the resource, and returns nothing if it stays busy. An outage throws. */
    public final Optional<Hold> tryAcquire(Duration timeout) throws InterruptedException {
        try {
            return Optional.of(acquire(timeout));
        } catch (BusyException e) {
            return Optional.empty();
        }
    }

    /** Like {@link #call(Duration, Computation)}, without a timeout or a result. */
    public final <E extends Exception> void run(Action<E> work) throws E, InterruptedException {
        perform(acquisition(Clock.NEVER), withoutResult(work));
    }

    /** Like {@link #call(Duration, Computation)}, without a result. */
    public final <E extends Exception> void run(Duration timeout, Action<E> work) throws E, InterruptedException {
        perform(acquisition(Clock.nanos(timeout)), withoutResult(work));
    }

    /** Like {@link #call(Duration, Computation)}, without a timeout. */
    public final <T, E extends Exception> T call(Computation<T, E> work) throws E, InterruptedException {
        return perform(acquisition(Clock.NEVER), work);
    }

    /**
     * Acquires the resource, runs {@code work} in the calling thread, and releases the resource after the work has
     * returned. A loss interrupts the work. The end of the work completes {@link Hold#whenLost}, before the release.
     *
     * @throws BusyException if the timeout passes before the work starts
     * @throws LostException if the hold was lost, unless the work threw an exception other than InterruptedException
     */
    public final <T, E extends Exception> T call(Duration timeout, Computation<T, E> work)
            throws E, InterruptedException {
        return perform(acquisition(Clock.nanos(timeout)), work);
    }

    /** Returns the holders and waiters of all clients. For a lock with several names, it reads the first. */
    public final LockStatus status() {
        return LockStatus.from(context.transport.read("/v1/line", HoldState.resourceOf(request)));
    }

    /**
     * Returns the foreign keys, oldest first: keys under the name that block it without holding it or waiting for it,
     * such as the holder of a nested name. The server may list only the oldest.
     */
    public final List<LockStatus.Blocker> blockers() {
        // Not part of the status, because another record component would break record patterns.
        return LockStatus.blockers(context.transport.read("/v1/line", HoldState.resourceOf(request)));
    }

    /** Completes {@link Hold#whenReleaseRequested} for the holders, and returns how many were asked. */
    public final int askToRelease(String reason) {
        Json body = HoldState.resourceOf(request).with("reason", reason);
        return (int) context.transport.write("/v1/ask-to-release", body).number("asked");
    }

    final Acquisition acquisition(long timeout) {
        return new Acquisition(context, request, options, timeout);
    }

    static <E extends Exception> Computation<Void, E> withoutResult(Action<E> work) {
        return hold -> {
            work.run(hold);
            return null;
        };
    }

    static <T, E extends Exception> T perform(Acquisition acquisition, Computation<T, E> work)
            throws E, InterruptedException {
        HoldState hold = acquisition.runForCallback();
        try (Conclusion _ = () -> conclude(hold)) {
            hold.beginWork();
            try {
                return work.call(new Hold(hold));
            } catch (Throwable e) {
                hold.failure = e;
                if (e instanceof InterruptedException && hold.loss() != null) {
                    throw hold.knownLoss().about(hold);
                }
                throw e;
            }
        }
    }

    private static void conclude(HoldState hold) {
        hold.conclude();
        if (hold.knownLoss() != null) {
            throw hold.knownLoss().about(hold);
        }
    }

    /** As a resource, it lets the work's own exception take precedence over a loss. */
    private interface Conclusion extends AutoCloseable {
        @Override
        void close();
    }
}
