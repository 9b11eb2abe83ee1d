package baton;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** A monotonic clock, in nanoseconds since this class was loaded. */
final class Clock {
    /** A deadline that never passes. */
    static final long NEVER = Long.MAX_VALUE;

    private static final long ORIGIN = System.nanoTime();
    /** Twice the resolution of /proc/uptime. A smaller difference between the two clocks is rounding. */
    private static final long UPTIME_ERROR = millis(20);

    private static final long UPTIME_ORIGIN = uptime();
    private static final AtomicLong SUSPENDED = new AtomicLong();
    /** The resolution of /proc/uptime. */
    private static final long TICK_MILLIS = 10;
    /** The value of {@link #ticks} before the last reading of the uptime. */
    private static volatile long lastTicks;

    private Clock() {}

    /** Returns the time, including the system suspends that {@link #nowWithSuspend} has seen. */
    static long now() {
        return System.nanoTime() - ORIGIN + SUSPENDED.get();
    }

    /** Returns the time, including all system suspends. On Linux, nanoTime stops in suspend but the uptime does not. */
    static long nowWithSuspend() {
        long ticks = ticks();
        long uptime = UPTIME_ORIGIN < 0 || ticks == lastTicks ? -1 : uptime();
        if (uptime >= 0) {
            long suspended = uptime - UPTIME_ORIGIN - (System.nanoTime() - ORIGIN) - UPTIME_ERROR;
            SUSPENDED.accumulateAndGet(suspended, Math::max);
            lastTicks = ticks;
        }
        return now();
    }

    /**
     * Returns a number that changes when the uptime, which is expensive to read, may have changed. A suspend advances
     * the wall clock, and nanoTime covers a wall clock that is frozen.
     */
    private static long ticks() {
        return System.currentTimeMillis() / TICK_MILLIS + System.nanoTime() / millis(TICK_MILLIS);
    }

    /** Returns the deadline {@code nanos} from now. */
    static long after(long nanos) {
        return plus(now(), nanos);
    }

    static long after(Duration timeout) {
        return after(nanos(timeout));
    }

    static long plus(long time, long nanos) {
        return nanos > NEVER - time ? NEVER : time + nanos;
    }

    /** Converts a timeout. A negative one becomes 0, and one that overflows becomes {@link #NEVER}. */
    static long nanos(Duration timeout) {
        return Math.max(0, TimeUnit.NANOSECONDS.convert(timeout));
    }

    /** Returns the nanoseconds until a deadline, which are negative once it has passed. */
    static long until(long deadline) {
        return deadline == NEVER ? NEVER : deadline - now();
    }

    /** Returns the time until a deadline, or zero once it has passed. */
    static Duration left(long deadline) {
        return Duration.ofNanos(Math.max(0, until(deadline)));
    }

    static long millis(long millis) {
        return TimeUnit.MILLISECONDS.toNanos(millis);
    }

    /** Returns the system's uptime, or -1 if the platform does not report it. */
    private static long uptime() {
        try (InputStream in = new FileInputStream("/proc/uptime")) {
            String line = new String(in.readNBytes(64), StandardCharsets.US_ASCII);
            return (long) (Double.parseDouble(line.split(" ")[0]) * 1e9);
        } catch (IOException | NumberFormatException e) {
            return -1;
        }
    }
}
