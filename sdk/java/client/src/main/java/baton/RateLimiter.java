package baton;

import java.time.Duration;

/** A cluster-wide rate limiter. All clients of one limiter should use the same limit, period and burst. */
public final class RateLimiter {
    private final Transport transport;
    private final Json request;

    RateLimiter(Transport transport, Json request) {
        this.transport = transport;
        this.request = request;
    }

    /** Returns a view in which at most {@code burst} permits accumulate while idle. The default is the limit. */
    public RateLimiter burst(int burst) {
        return new RateLimiter(transport, request.copy().with("burst", Arguments.positive("burst", burst)));
    }

    /** Returns a view that acquires several permits at once, at most the burst. */
    public RateLimiter permits(int permits) {
        return new RateLimiter(transport, request.copy().with("permits", Arguments.positive("permits", permits)));
    }

    /** Waits for a permit. */
    public void acquire() throws InterruptedException {
        acquireUntil(Clock.NEVER);
    }

    /** Takes a permit if one is available now. */
    public boolean tryAcquire() {
        return transport.run(poll(0)).flag("acquired");
    }

    /** Waits for a permit. Returns false, without waiting, if none can be available within the timeout. */
    public boolean tryAcquire(Duration timeout) throws InterruptedException {
        return acquireUntil(Clock.after(timeout));
    }

    private boolean acquireUntil(long deadline) throws InterruptedException {
        // The first request does not wait, so that it detects a silent endpoint quickly.
        Json response = transport.runInterruptibly(poll(0));
        while (!response.flag("acquired")) {
            long retryAfter = response.number("retry_after_ms");
            if (Clock.millis(retryAfter) > Clock.until(deadline)) {
                return false;
            }
            Thread.sleep(Math.max(0, retryAfter - Call.POLL_MILLIS / 2));
            Call call = poll(Math.max(0, Math.min(Call.POLL_MILLIS, Clock.until(deadline) / 1_000_000)));
            call.deadline = Math.max(call.deadline, deadline);
            response = transport.runInterruptibly(call);
        }
        return true;
    }

    private Call poll(long waitMillis) {
        Call call = transport
                .newCall("/v1/rate/acquire", request.copy().with("wait_ms", waitMillis))
                .write();
        call.deadline += Clock.millis(waitMillis);
        return waitMillis == 0 ? call : call.longPoll(Clock.millis(waitMillis));
    }
}
