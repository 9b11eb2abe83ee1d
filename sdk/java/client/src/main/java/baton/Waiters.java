package baton;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * The threads that wait for a change of some state. It replaces {@link Object#wait} wherever an application's thread
 * can wait: before JDK 24, that pins a virtual thread to its carrier, and 256 such threads stop all others.
 */
final class Waiters {
    private final Queue<Thread> parked = new ConcurrentLinkedQueue<>();

    /** Waits until {@code done} holds, and returns false if the deadline passes first. Hold no monitor meanwhile. */
    boolean await(long deadline, BooleanSupplier done) throws InterruptedException {
        parked.add(Thread.currentThread());
        try {
            while (!done.getAsBoolean()) {
                if (Clock.until(deadline) <= 0) {
                    return false;
                } else if (Thread.interrupted()) {
                    throw new InterruptedException();
                }
                LockSupport.parkNanos(this, Clock.until(deadline));
            }
            return true;
        } finally {
            parked.remove(Thread.currentThread());
        }
    }

    /** Makes the waiting threads check their conditions again. Call it after each change. */
    void wake() {
        parked.forEach(LockSupport::unpark);
    }
}
