package baton;

import java.util.concurrent.atomic.AtomicInteger;

/** The calls of one grant's listeners that are in progress, for which its release waits. */
final class Listeners {
    private static final ScopedValue<Listeners> CURRENT = ScopedValue.newInstance();

    private final AtomicInteger calls = new AtomicInteger();
    private final Waiters waiters;

    Listeners(Waiters waiters) {
        this.waiters = waiters;
    }

    /** Returns whether the calling thread is in a listener of any grant. */
    static boolean includeCurrentThread() {
        return CURRENT.isBound();
    }

    /** Makes a call in another thread. */
    void start(Threads threads, Runnable call) {
        calls.incrementAndGet();
        try {
            threads.signal(() -> complete(threads.supervised(call)));
        } catch (Throwable e) {
            calls.decrementAndGet();
            throw e;
        }
    }

    /** Makes a call in the calling thread. */
    void call(Runnable call) {
        calls.incrementAndGet();
        complete(call);
    }

    private void complete(Runnable call) {
        try {
            ScopedValue.where(CURRENT, this).run(call);
        } finally {
            calls.decrementAndGet();
            waiters.wake();
        }
    }

    /** Waits until the calls have returned, unless the calling thread makes one of them. An interrupt stays set. */
    void await(long timeout) {
        if (calls.get() > 0 && !(CURRENT.isBound() && CURRENT.get() == this)) {
            long deadline = Clock.after(timeout);
            Threads.uninterruptibly(() -> waiters.await(deadline, () -> calls.get() == 0));
        }
    }
}
