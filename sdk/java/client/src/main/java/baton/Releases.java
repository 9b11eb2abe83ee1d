package baton;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.Stream;

/** The pending releases of a session, which one call at a time sends. */
final class Releases {
    /** Maximum number of IDs in an acquisition, for which any ID that is left out can cause {@code BUSY}. */
    static final int CARRIED_MAX = 50_000;
    /** Maximum number of IDs in a release or a renewal. */
    private static final int IDS_MAX = 1000;
    /** How many times longer a release lingers once an acquisition has taken it. */
    private static final int CARRIED_LINGERS = 50;

    private final Context context;
    private final Session session;
    /** By ID. Call no method of a hold under this monitor, which holds take under theirs. */
    private final Map<Long, HoldState> pending = new HashMap<>();
    /** The pending IDs in each wait queue, so that an acquisition scans no unrelated ones. */
    private final Map<String, Set<Long>> byName = new HashMap<>();
    /** The IDs that do not linger, oldest first. */
    private final Set<Long> due = new LinkedHashSet<>();
    /** The timers of the pending releases that are not due yet, by ID. */
    private final Map<Long, Future<?>> lingering = new HashMap<>();
    /** The lingering IDs that no acquisition carries. */
    private final Set<Long> untaken = new LinkedHashSet<>();

    private final AtomicBoolean sending = new AtomicBoolean();
    /** Number of threads that wait for a release. */
    private final AtomicInteger callers = new AtomicInteger();

    Releases(Context context, Session session) {
        this.context = context;
        this.session = session;
    }

    /** Adds a hold, which may linger for the next acquisition. Follow it with {@link #start} or {@link #await}. */
    synchronized void add(long id, HoldState hold, boolean lingers) {
        if (lingers) {
            linger(id, context.linger);
        }
        pending.put(id, hold);
        for (String name : hold.names) {
            byName.computeIfAbsent(name, _ -> new LinkedHashSet<>()).add(id);
        }
        (lingers ? untaken : due).add(id);
    }

    private void linger(long id, long delay) {
        Future<?> timer = context.threads.schedule(delay, () -> endLinger(id, false));
        Future<?> earlier = lingering.put(id, timer);
        if (earlier != null) {
            earlier.cancel(false);
        }
    }

    /** Drops a lingering release if its hold has ended, and otherwise makes it due. A call may have one that is due. */
    private void endLinger(long id, boolean hasEnded) {
        HoldState ended = null;
        synchronized (this) {
            Future<?> timer = lingering.get(id);
            if (timer != null) {
                due.add(id);
                timer.cancel(false);
                lingering.remove(id);
                untaken.remove(id);
                ended = hasEnded ? remove(id) : null;
            }
        }
        if (ended != null) {
            ended.markReleased(null);
        } else {
            start();
        }
    }

    /** Returns the oldest IDs that are due. */
    synchronized List<Long> ids() {
        return due.stream().limit(IDS_MAX).toList();
    }

    /**
     * Returns the IDs whose holds have one of the names, and with {@code mayWait} those that
     * linger. The server commits a release before a try, which an unrelated one would delay.
     *
     * @param taken receives the lingering releases that no other call has; pass each whether its hold has ended
     */
    synchronized List<Long> idsFor(List<String> names, boolean mayWait, int limit, List<Consumer<Boolean>> taken) {
        if (pending.isEmpty()) {
            return List.of();
        }
        Stream<Long> related = names.stream().flatMap(name -> byName.getOrDefault(name, Set.of()).stream());
        List<Long> ids = Stream.concat(related, mayWait ? untaken.stream() : Stream.empty())
                .distinct()
                .limit(limit)
                .toList();
        for (long id : ids) {
            if (untaken.remove(id)) {
                linger(id, CARRIED_LINGERS * context.linger);
                taken.add(hasEnded -> endLinger(id, hasEnded));
            }
        }
        return ids;
    }

    private synchronized boolean hasDue() {
        return !due.isEmpty();
    }

    /** Drops a release that is due, and returns its hold. Returns null for any other ID. */
    private synchronized HoldState remove(long id) {
        HoldState hold = due.remove(id) ? pending.remove(id) : null;
        if (hold != null) {
            for (String name : hold.names) {
                byName.computeIfPresent(name, (_, ids) -> ids.remove(id) && ids.isEmpty() ? null : ids);
            }
        }
        return hold;
    }

    /** Waits for a release, until the deadline or while the session is live. An interrupt stays set. */
    void await(HoldState hold, long until) {
        Period live = session.period();
        callers.incrementAndGet();
        try {
            // Without a call in flight, the caller makes the first one itself, which saves two thread switches.
            if (live.cause() == null && !hold.isReleased() && sending.compareAndSet(false, true)) {
                try {
                    send(until, live);
                } finally {
                    sending.set(false);
                }
            }
            start();
            Threads.uninterruptibly(() -> hold.waiters.await(
                    until, () -> hold.isReleased() || live.cause() != null || context.transport.isClosed()));
        } finally {
            callers.decrementAndGet();
        }
    }

    /** Sends the due releases in the background, for as long as the server may have the session. */
    void start() {
        if (isDue() && sending.compareAndSet(false, true)) {
            try {
                context.threads.request(context.threads.supervised(this::sendAll));
            } catch (Throwable e) {
                sending.set(false);
                throw e;
            }
        }
    }

    private boolean isDue() {
        return hasDue() && session.onServer.cause() == null && !context.transport.isClosed();
    }

    private void sendAll() {
        int failures = 0;
        while (isDue()) {
            String failure = send(Clock.NEVER, session.onServer);
            if (failure == null) {
                failures = 0;
            } else if (isDue()) {
                if (failures++ == 0 && session.loss() == null) {
                    Threads.LOG.log(Level.WARNING, "cannot release, retrying: " + failure);
                }
                LockSupport.parkNanos(Transport.backoff(failures));
            }
        }
        sending.set(false);
        // Another thread may have added a hold since the last check.
        start();
    }

    /** Makes the last calls of a closing client. */
    void flush(long until) {
        synchronized (this) {
            due.addAll(lingering.keySet());
            lingering.clear();
            untaken.clear();
        }
        String failure = null;
        while (failure == null && hasDue()) {
            failure = send(until, new Period());
        }
        if (failure != null) {
            Threads.LOG.log(Level.DEBUG, "cannot release the unused holds, so they will expire: " + failure);
        }
    }

    /** Makes one call, and drops the IDs that it confirms. Returns null if there are any, and otherwise the cause. */
    private String send(long until, Period span) {
        Call call = new Call("/v1/session/release", new Json(), until);
        call.lane = Call.Lane.URGENT;
        call.refresh = () -> {
            call.setBody(session.request().with("ids", ids()));
            call.cleanup = until == Clock.NEVER && callers.get() == 0;
        };
        call.refresh.run();
        String failure = "the response lists no hold as released";
        try {
            for (Json released : session.run(call, span).list("released", Json.class)) {
                HoldState hold = remove(released.number("id"));
                if (hold != null) {
                    hold.markReleased(released.has("lost") ? LostException.from(released.object("lost")) : null);
                    failure = null;
                }
            }
            return failure;
        } catch (BatonException e) {
            return e.getMessage();
        }
    }
}
