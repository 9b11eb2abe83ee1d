package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;

/** Keeps the stream of a session open. The stream only reports changes sooner than the renewals. */
final class SessionWatch {
    /** Least time before another attempt at a stream that does not open. */
    private static final long BLOCKED_DELAY = Clock.millis(30_000);

    private final Session session;
    private final Transport transport;
    private final long ttl;
    private final long keepalive;
    private final AtomicInteger waitingHolds = new AtomicInteger();
    private final AtomicLong renewals = new AtomicLong();
    private final Waiters due = new Waiters();
    /** How long the winning attempt of the latest renewal took. */
    private volatile long renewalTime;

    private boolean hasOpened;
    private boolean hasWarned;

    SessionWatch(Session session, Transport transport, long ttl) {
        this.session = session;
        this.transport = transport;
        this.ttl = ttl;
        keepalive = Math.min(ttl / 3, Clock.millis(10_000));
    }

    void beginWait() {
        waitingHolds.incrementAndGet();
        wake();
    }

    void endWait() {
        waitingHolds.decrementAndGet();
    }

    boolean hasWaitingHolds() {
        return waitingHolds.get() > 0;
    }

    void noteRenewal(long took) {
        renewalTime = took;
        renewals.incrementAndGet();
        wake();
    }

    void wake() {
        due.wake();
    }

    /** Runs until the session ends. */
    void run() {
        // The number of renewals when the stream was last open. Opening the session counts as one.
        long lastOpen = -1;
        for (int failures = 0; session.loss() == null; failures++) {
            long before = renewals.get();
            BatonException failure = follow();
            long broken = renewals.get();
            // An attempt that began in an outage says nothing about proxies.
            boolean clusterServes = before > lastOpen && broken >= lastOpen + 2;
            if (hasOpened) {
                failures = 0;
                lastOpen = broken;
            } else if (session.loss() == null && (failure.isRefusal() || clusterServes)) {
                warn(failure);
                session.awaitEnd(Clock.after(ThreadLocalRandom.current().nextLong(BLOCKED_DELAY, 2 * BLOCKED_DELAY)));
            }
            // The clients of a failed member reconnect one by one, with their renewals, unless they are waiting.
            Threads.uninterruptibly(() -> due.await(Clock.NEVER, () -> renewals.get() > broken || cannotWait()));
            // A slow renewal shows that the member is still busy with handshakes.
            long settled = Clock.after(Math.min(20 * renewalTime, ttl));
            Threads.uninterruptibly(() -> due.await(settled, this::cannotWait));
            session.awaitEnd(Clock.after(Transport.backoff(failures) + Transport.reopenJitter()));
        }
    }

    private boolean cannotWait() {
        return hasWaitingHolds() || session.loss() != null;
    }

    /** Applies the messages of one stream, and returns its failure. */
    private BatonException follow() {
        hasOpened = false;
        Call call = transport.newCall("/v1/session/watch", session.request()).stream(keepalive, Clock.NEVER, news -> {
            hasOpened = true;
            session.apply(news);
            return true;
        });
        call.lane = Call.Lane.WATCH;
        call.onBreak = cause -> call.cancel();
        try {
            session.run(call);
            throw new IllegalStateException("the session's stream has ended without a failure");
        } catch (BatonException e) {
            return e;
        }
    }

    private void warn(BatonException failure) {
        if (!hasWarned) {
            hasWarned = true;
            Threads.LOG.log(
                    Level.WARNING,
                    "cannot watch " + session + ", so grants and losses arrive late, with the renewals;"
                            + " check for a proxy that buffers responses: " + failure.getMessage());
        }
    }
}
