package baton;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * The threads that wait for a change of some state. Unlike {@link Object#wait}, it evaluates a condition without a
 * monitor. Conditions take the monitors of holds and sessions, whose owners call {@link #wake}, so one more monitor
 * could deadlock.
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
