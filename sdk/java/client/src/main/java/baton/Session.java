package baton;

import java.lang.System.Logger.Level;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;

/**
 * A lease that this client renews, and the holds and jobs that depend on it.
 *
 * <p>The deadline counts from when the last successful renewal was sent. Once it has passed, the session has ended for
 * good, whatever a late response says. With a grace period, it is first suspended.
 */
final class Session {
    /** The timer stops during a system suspend, so it reads the clock at least this often. */
    static final long CLOCK_CHECK_INTERVAL = Clock.millis(500);

    /** A backup can contain the session without its later holds, or after it has expired. */
    private static final LostException RESTORED =
            new LostException(LostException.Code.SESSION_EXPIRED, "the cluster was reset or restored");

    static final LostException CLOSED = new LostException(LostException.Code.SESSION_EXPIRED, "the client was closed");

    final long id;
    final Releases releases;
    final SessionWatch watch;
    final Claims claims = new Claims();
    /** Time between the deadline and the earliest expiry on the server. */
    final long stopMargin;

    final long grace;

    private final long ttl;
    private final long renewalInterval;
    private final String incarnation;
    private final Transport transport;
    private final Threads threads;
    private final StateTracker states;
    /** The holds by ID, until they are released. */
    private final Map<Long, HoldState> holds = new ConcurrentHashMap<>();

    /** The highest revision of the session's fencing tokens and renewals. */
    private final AtomicLong seen = new AtomicLong();

    private final Set<Member> members = new HashSet<>();
    /** Ends when the session is lost or expired. */
    private final Period lifetime = new Period();
    /** Ends when the session is expired, which makes its cleanup unnecessary. */
    final Period onServer = new Period();

    /** The threads that wait for a verdict or the end. */
    private final Waiters waiters = new Waiters();
    /** Ends with a suspension or the loss. A renewal that confirms a suspended session begins a new one. */
    private volatile Period period = new Period();

    /** The cursor of the latest renewal. */
    private volatile String cursor = "";

    private Future<?> timer;
    private long lastHoldId;
    private long deadline;
    private long atRiskFrom;
    private volatile LostException loss;
    private boolean revoking;
    private boolean mayOwnShards;
    private boolean endedWithOnlyClaims;

    /** A hold or a job. The session is not closed while it has members, because their work may still be running. */
    interface Member {
        void lose(LostException cause);

        /** Applies the start or the end of a suspension. */
        void refresh();

        /** Gives up a member that is still suspended, or still running, a grace period after {@code suspended}. */
        default void endGrace(Period suspended) {}

        /** Completes a release that an unexpected failure has cut short. Called before each attempt to renew. */
        default void resumeRelease() {}

        /** Whether this is a job whose handler has yet to produce an outcome. */
        default boolean awaitsOutcome() {
            return false;
        }
    }

    private Session(Json opened, long sentAt, Context context) {
        transport = context.transport;
        threads = context.threads;
        states = context.states;
        id = opened.number("session");
        ttl = Clock.millis(opened.number("ttl_ms"));
        long safe = Clock.millis(opened.number("safe_ms"));
        if (id == 0 || ttl <= 0) {
            throw new BatonException("malformed response: the new session has no ID or no TTL", "");
        }
        stopMargin = Math.max(context.settings.stopMargin, ttl - safe);
        renewalInterval = (long) (ttl / 3 * Math.min(1, (double) (ttl - stopMargin) / safe));
        incarnation = opened.text("cluster_incarnation");
        grace = context.settings.sessionGrace;
        releases = new Releases(context, this);
        watch = new SessionWatch(this, transport, ttl);
        countFrom(sentAt, opened);
    }

    static Call openCall(long ttlMillis, String label, long deadline) {
        Call call = new Call("/v1/session/open", Json.of("ttl_ms", ttlMillis).with("label", label), deadline);
        call.lane = Call.Lane.URGENT;
        return call;
    }

    static Session open(Call call, Context context) throws InterruptedException {
        Json opened = context.transport.runInterruptibly(call);
        Session session = new Session(opened, call.sentAt, context);
        Threads threads = context.threads;
        session.watchClock();
        threads.create("session", threads.supervised(session.watch::run)).start();
        // Renewals start last, so that they never run alone.
        threads.create("renew", threads.supervised(() -> session.renew(call.sentAt)))
                .start();
        return session;
    }

    /** Reads the clock, and returns why the session has ended, or null if it is live or suspended. */
    LostException loss() {
        long now = Clock.nowWithSuspend();
        boolean inGrace;
        synchronized (this) {
            inGrace = now - deadline < grace;
            if (loss != null || now < deadline || inGrace && period.cause() != null) {
                return loss;
            } else if (inGrace) {
                Period suspended = period;
                threads.schedule(Math.max(grace, stopMargin), () -> endGrace(suspended));
                suspended.end(new LostException(
                        LostException.Code.SUSPENDED, "the session could not be renewed in time, and is suspended"));
            }
        }
        if (inGrace) {
            refresh();
            Threads.LOG.log(Level.WARNING, this + " is suspended, and its holds are not valid");
        } else {
            end(new LostException(LostException.Code.RENEWAL_FAILED, "the session could not be renewed in time"));
        }
        return loss();
    }

    /** Reads the clock, and returns the latest period, which has ended unless the session is live. */
    Period period() {
        loss();
        return period;
    }

    boolean isLive() {
        return period().cause() == null;
    }

    /** Waits while the session is suspended. Returns false if {@code until} passes first. */
    boolean awaitVerdict(long until) throws InterruptedException {
        return waiters.await(until, () -> isLive() || loss() != null);
    }

    private void refresh() {
        members().forEach(Member::refresh);
        waiters.wake();
        states.update();
    }

    /** A confirmed session would otherwise keep its suspended holds forever. */
    private void endGrace(Period suspended) {
        if (loss() == null) {
            members().forEach(member -> member.endGrace(suspended));
        }
    }

    synchronized long deadline() {
        return deadline;
    }

    /** Does not read the clock. */
    synchronized SessionState state() {
        if (loss != null || period.cause() != null) {
            return loss == null ? SessionState.SUSPENDED : SessionState.LOST;
        }
        return Clock.now() < atRiskFrom ? SessionState.CONNECTED : SessionState.AT_RISK;
    }

    private void watchClock() {
        if (loss() == null) {
            scheduleClockCheck();
            states.update();
        }
    }

    private synchronized void scheduleClockCheck() {
        long next = Clock.now() < atRiskFrom ? atRiskFrom : Clock.plus(deadline, period.cause() == null ? 0 : grace);
        if (timer != null) {
            timer.cancel(false);
        }
        timer = threads.schedule(Math.min(Clock.until(next), CLOCK_CHECK_INTERVAL), this::watchClock);
    }

    private void renew(long openedAt) {
        long due = openedAt + renewalInterval;
        while (!awaitEnd(due)) {
            Call call = renewalCall(Clock.NEVER);
            try {
                Json renewed = run(call);
                see(renewed.number("revision"));
                extend(call.sentAt, renewed);
                states.update();
                watch.noteRenewal(Clock.now() - call.sentAt);
                apply(renewed);
                cursor = renewed.text("cursor");
                due = call.sentAt + renewalInterval;
            } catch (BatonException e) {
                report("cannot renew the session", e);
                due = Clock.after(isLive() ? ttl / 10 : Math.min(ttl / 10, Task.RETRY_PAUSE));
            }
        }
        // The thread that ended the session may have failed halfway, and this thread is supervised.
        signalLoss();
        renewForHandlers();
    }

    /** Records a revision for the renewals, so that a cluster can notice that it has lost writes. */
    void see(long revision) {
        seen.accumulateAndGet(revision, Math::max);
    }

    Call renewalCall(long until) {
        Call call = new Call("/v1/session/renew", new Json(), until);
        call.lane = Call.Lane.RENEWAL;
        call.refresh = () -> {
            repair();
            describeRenewal(call);
        };
        call.refresh.run();
        return call;
    }

    /** Completes the work of threads that have failed halfway. The threads of a renewal are supervised. */
    private void repair() {
        members().forEach(Member::resumeRelease);
        releases.start();
        if (!isLive()) {
            refresh();
        }
    }

    private void describeRenewal(Call call) {
        List<Long> pending = releases.ids();
        call.setBody(request()
                .with("cursor", cursor)
                .with("releases", pending.isEmpty() ? null : pending)
                .with("seen_revision", seen.get())
                .with("cluster_incarnation", incarnation.isEmpty() ? "0" : incarnation));
        // The hedges of a whole fleet would be a storm of handshakes, so only a client that waits for something is in a
        // hurry to leave a hung member.
        boolean waits = watch.hasWaitingHolds() || transport.isPolling();
        call.hedging = new Call.Hedging(waits ? 0 : idleHedgeDelay(Clock.until(deadline()), ttl), ttl / 5);
        call.sessionDeadline = deadline();
    }

    /** Returns the delay that puts the first hedge of an idle session's renewal just before the deadline. */
    static long idleHedgeDelay(long timeLeft, long ttl) {
        double reserve = ThreadLocalRandom.current().nextDouble(0.10, 0.15) * Math.max(ttl, Clock.millis(10_000));
        return Math.max(0, timeLeft - (long) reserve);
    }

    /** Keeps a session that is presumed lost on the server while handlers run, so that their outcomes count. */
    private void renewForHandlers() {
        long due = Clock.now();
        while (!transport.isClosed() && isNeededByHandlers()) {
            if (Clock.until(due) > 0) {
                LockSupport.parkNanos(Math.min(Clock.until(due), CLOCK_CHECK_INTERVAL));
                continue;
            }
            due = Clock.after(ttl / 3);
            try {
                Json renewed = transport.run(renewalCall(due));
                see(renewed.number("revision"));
                if (isRestored(renewed)) {
                    return;
                }
            } catch (LostException e) {
                return;
            } catch (BatonException e) {
                due = Clock.after(Math.min(ttl / 10, Clock.millis(1000)));
            }
        }
    }

    private synchronized boolean isNeededByHandlers() {
        return endedWithOnlyClaims && members.stream().anyMatch(Member::awaitsOutcome);
    }

    /** Records that the server can have shards for this session, which no hold accounts for. */
    synchronized void noteShardWorker() {
        mayOwnShards = true;
    }

    /** A response without an incarnation, such as a proxy's, must not end the session. */
    private boolean isRestored(Json renewed) {
        String reported = renewed.text("cluster_incarnation");
        return !reported.isEmpty() && !reported.equals(incarnation);
    }

    private void extend(long sentAt, Json renewed) {
        if (isRestored(renewed)) {
            end(RESTORED);
        }
        // A deadline that has passed unnoticed must first suspend the session.
        loss();
        synchronized (this) {
            boolean live = loss == null && period.cause() == null;
            if (loss == null && Clock.nowWithSuspend() - deadline < (live ? 0 : grace)) {
                countFrom(sentAt, renewed);
            }
            if (live || loss != null || Clock.now() >= deadline) {
                return;
            }
            period = new Period();
            scheduleClockCheck();
        }
        refresh();
        Threads.LOG.log(Level.INFO, "the cluster has confirmed the suspended " + this);
    }

    /** Applies the response to a successful attempt to open or renew. */
    private void countFrom(long sentAt, Json response) {
        long safe = Math.min(Clock.millis(response.number("safe_ms")), ttl - stopMargin);
        deadline = Math.max(deadline, sentAt + safe);
        atRiskFrom = sentAt + safe / 2;
    }

    /** Applies the changes that a renewal or the stream reports. */
    void apply(Json news) {
        for (Json status : news.list("holds", Json.class)) {
            HoldState hold = holds.get(status.number("id"));
            if (hold != null) {
                hold.merge(status);
            }
        }
        if (news.has("claims")) {
            claims.reconcile(news.object("claims")).forEach(stray -> threads.background(() -> giveBack(stray)));
        }
    }

    private void giveBack(Claims.Key claim) {
        Call call = transport.newCall("/v1/queue/return", claim.toRequest()).write();
        call.cleanup = true;
        try {
            run(call);
        } catch (BatonException e) {
            // The job may have finished since the report. Otherwise the next report lists it again.
            Threads.LOG.log(Level.DEBUG, "cannot return an unknown claim: " + e.getMessage());
        }
    }

    private synchronized List<Member> members() {
        return List.copyOf(members);
    }

    boolean awaitEnd(long until) {
        return Threads.uninterruptibly(() -> waiters.await(until, () -> loss != null));
    }

    private void report(String what, BatonException error) {
        if (isLive()) {
            Threads.LOG.log(Level.WARNING, what + ": " + error.getMessage());
        }
    }

    /** Returns a request that names this session. */
    Json request() {
        return Json.of("session", id);
    }

    Json run(Call call) {
        return Threads.uninterruptibly(() -> runInterruptibly(call));
    }

    /** Runs a call that is cancelled when the session ends. */
    Json runInterruptibly(Call call) throws InterruptedException {
        return runInterruptibly(call, lifetime);
    }

    Json run(Call call, Period span) {
        return Threads.uninterruptibly(() -> runInterruptibly(call, span));
    }

    /** Runs a call that is cancelled when {@code span} ends. */
    Json runInterruptibly(Call call, Period span) throws InterruptedException {
        span.add(call);
        try {
            return transport.runInterruptibly(call);
        } catch (LostException e) {
            if (e.code() == LostException.Code.SESSION_EXPIRED) {
                end(e);
            }
            throw e;
        } finally {
            span.remove(call);
        }
    }

    /** Adds a member, which is lost at once if the session has ended. */
    void add(Member member) {
        synchronized (this) {
            members.add(member);
        }
        LostException cause = loss();
        if (cause != null) {
            member.lose(cause);
        }
    }

    /** Returns a new ID for a hold. */
    synchronized long addHold(HoldState hold) {
        holds.put(++lastHoldId, hold);
        return lastHoldId;
    }

    synchronized void remove(Member member) {
        if (members.remove(member)) {
            closeIfUnused();
        }
    }

    /** Forgets a hold that the server no longer has. */
    void forgetHold(long holdId) {
        holds.remove(holdId);
    }

    /**
     * Delivers a call in the background, even after the session is lost. A new Raft leader extends every lease, so
     * whatever the client leaves behind blocks others for another TTL.
     */
    void cleanUp(Call call) {
        call.cleanup = true;
        threads.cleanUp(() -> {
            try {
                run(call, onServer);
            } catch (BatonException e) {
                // A live session keeps what it has not released, so it retries a refusal too.
                if (loss() == null && !(e instanceof LostException)) {
                    report("cannot release, retrying", e);
                    threads.schedule(Task.RETRY_PAUSE, () -> cleanUp(call));
                }
            }
        });
    }

    /** Ends the session: signals the loss to all members, and stops its threads and calls. */
    void end(LostException cause) {
        if (stop(cause)) {
            Threads.LOG.log(Level.WARNING, this + " has ended, and its holds are lost: " + cause.getMessage());
        }
    }

    private boolean stop(LostException cause) {
        synchronized (this) {
            if (cause.code() == LostException.Code.SESSION_EXPIRED && cause != RESTORED) {
                onServer.end(cause);
            }
            if (loss != null) {
                return false;
            }
            loss = cause;
            period.end(cause);
            // Anything but a claim has to expire once its loss is signalled.
            endedWithOnlyClaims = cause.code() == LostException.Code.RENEWAL_FAILED && holds.isEmpty() && !mayOwnShards;
            waiters.wake();
        }
        signalLoss();
        return true;
    }

    /** Idempotent. */
    private void signalLoss() {
        LostException cause;
        synchronized (this) {
            cause = loss;
            period.end(cause);
            lifetime.end(cause);
            closeIfUnused();
        }
        members().forEach(member -> member.lose(cause));
        watch.wake();
        states.update();
    }

    private void closeIfUnused() {
        if (loss != null && onServer.cause() == null && members.isEmpty() && !revoking) {
            // In a thread of its own, the call overtakes the releases that it makes unnecessary.
            threads.create("cleanup", threads.supervised(this::closeLost)).start();
            revoking = true;
        }
    }

    private void closeLost() {
        revoke(transport, id, Clock.NEVER);
        onServer.end(loss());
    }

    /** Ends the session and releases its holds. If some are still in use, it leaves those to expire with the lease. */
    void close(Set<GrantState> inUse) {
        stop(CLOSED);
        long until = Clock.after(Transport.SHORT);
        if (inUse.stream().noneMatch(grant -> grant.session == this)) {
            revoke(transport, id, until);
        } else {
            holds.values().stream().filter(hold -> !inUse.contains(hold)).forEach(HoldState::markReleasing);
            releases.flush(until);
        }
    }

    /** Tries to close a session, which otherwise expires. Returns whether it did. */
    static boolean revoke(Transport transport, long session, long until) {
        Call call = new Call("/v1/session/close", Json.of("session", session), until);
        if (until == Clock.NEVER) {
            call.cleanup = true;
            call.lane = Call.Lane.RENEWAL;
        }
        try {
            transport.run(call);
            return true;
        } catch (BatonException e) {
            Threads.LOG.log(Level.DEBUG, "cannot close the session: " + e.getMessage());
            return false;
        }
    }

    /** Has the ID as batonctl and the web UI print it. */
    @Override
    public String toString() {
        return "session " + Long.toHexString(id);
    }
}
