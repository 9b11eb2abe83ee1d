package baton;

import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;

/** An acquired lock, permit or leadership. Close it to release it; a loss alone releases nothing. */
public final class Hold extends Grant implements AutoCloseable {
    /** Keeps a fenced write within the server's limit on the comparisons of a transaction. */
    private static final int MAX_ENCLOSING_FENCES = 63;

    private static final List<String> KINDS =
            List.of("lock", "semaphore", "election", "service", "group", "shard_group");

    /** The shard whose ownership this hold stands for, or null. */
    final Shard shard;
    /** The names in whose wait queues the hold is. */
    final List<String> names;
    /** What the hold's callback has thrown, or null. */
    volatile Throwable failure;

    /** The body of the call that has requested the hold. */
    volatile Json acquireBody;

    volatile boolean releasesInBackground;

    private final Json request;
    private final CompletableFuture<String> releaseRequested = new CompletableFuture<>();
    private final Session.Member member = new Session.Member() {
        @Override
        public void lose(LostException cause) {
            Hold.this.lose(cause);
            // A hold that has ended ignores the loss, but its release stops waiting.
            waiters.wake();
        }

        @Override
        public void refresh() {
            readClock();
            waiters.wake();
        }

        @Override
        public void endGrace(Period suspended) {
            if (period == suspended) {
                expire();
            }
        }

        @Override
        public void resumeRelease() {
            if (releaseFailed) {
                releaseLater();
                leave();
            }
        }
    };

    /** Null until the release begins, and then {@code RELEASING} or {@code RELEASED}. */
    private Phase releasePhase;

    private long id;
    private long token;
    private byte[] key;
    private boolean granted;
    private boolean exceedsLimit;
    private boolean overdue;
    /** A loss that was reported during a surrender. */
    private LostException withheld;
    /** The loss that the response to the release has reported. */
    private LostException lostBefore;

    private String warning = "";

    private volatile Future<?> limitTimer;
    private volatile Observation observation = Observation.NONE;
    private volatile boolean releaseFailed;
    private volatile boolean draining;
    private volatile Runnable onDraining = () -> {};

    /** The states of a hold in the session protocol. */
    enum Phase {
        WAITING,
        HELD,
        SUSPENDED,
        LOST,
        RELEASING,
        RELEASED
    }

    Hold(Context context, Session session, Json request, Shard shard) {
        super(context, session, describe(request));
        this.request = request;
        this.shard = shard;
        names = new ArrayList<>(request.list("also", String.class));
        if (hasWaitQueue(request)) {
            names.add(request.text(kindOf(request)));
        }
    }

    /** Does not read the clock. */
    Phase phase() {
        synchronized (monitor) {
            if (releasePhase != null) {
                return releasePhase;
            } else if (knownLoss() != null) {
                return isSuspended() ? Phase.SUSPENDED : Phase.LOST;
            }
            return granted ? Phase.HELD : Phase.WAITING;
        }
    }

    @Override
    void readClock() {
        super.readClock();
        if (shard != null) {
            shard.expire(Clock.now());
        }
    }

    @Override
    long deadline() {
        return shard == null ? super.deadline() : Math.min(super.deadline(), shard.deadline());
    }

    /** Starts the maximum hold time, unless it is 0, and tells the hooks. */
    void begin(long maxHold) {
        if (maxHold != 0) {
            limitTimer = limitTo(maxHold);
        }
        observation = observe(context, Hook.Kind.HOLD, request, token());
        reportLoss();
    }

    static Observation observe(Context context, Hook.Kind kind, Json request, long token) {
        List<Hook> hooks = context.settings.hooks;
        // A membership replaces and dismisses its holds routinely, which would look like losses.
        if (hooks.isEmpty() || !hasWaitQueue(request)) {
            return Observation.NONE;
        }
        String resource = kindOf(request);
        return Observation.start(hooks, new Hook.Operation(kind, resource, request.text(resource), token, ""));
    }

    /** Returns whether a request is for more than a registration. */
    static boolean hasWaitQueue(Json request) {
        return request.has("lock") || request.has("semaphore") || request.has("election");
    }

    @Override
    void signalLoss(LostException cause) {
        super.signalLoss(cause);
        reportLoss();
    }

    /** Does not wait for the release, because a lost hold may never be closed. */
    private void reportLoss() {
        Observation current = observation;
        LostException cause = knownLoss();
        if (current != Observation.NONE && cause != null) {
            Hook.Outcome outcome = context.states.isClosed() ? Hook.Outcome.CANCELLED : Hook.Outcome.LOST;
            current.endLater(context.threads, outcome, cause.about(this));
        }
    }

    private void reportRelease() {
        LostException cause = knownLoss();
        if (cause != null) {
            // A stopping candidate dismisses its work without a loss of the scope.
            observation.end(scope.loss() == null ? Hook.Outcome.CANCELLED : Hook.Outcome.LOST, cause);
        } else if (failure == null || surrendered) {
            observation.end(Hook.Outcome.OK, null);
        } else {
            observation.end(Hook.Outcome.ERROR, failure);
        }
    }

    @Override
    void exceedLimit() {
        lose(new LostException(LostException.Code.TIME_LIMIT, "it exceeded its maximum hold time"));
        synchronized (monitor) {
            if (overdue || hasEnded()) {
                return;
            }
            context.threads.schedule(session.stopMargin, this::evict);
            overdue = true;
        }
        Threads.LOG.log(Level.WARNING, this + " exceeded its maximum hold time, and is released after the stop margin");
    }

    private void expire() {
        LostException cause =
                new LostException(LostException.Code.RENEWAL_FAILED, "it was not resumed within the grace period");
        lose(cause);
        if (shard != null) {
            shard.fault.complete("the handler has not stopped after a suspension");
        } else {
            evict();
        }
    }

    /** Releases the hold under work that may be hung. The scope remains, so that nested work keeps failing. */
    private void evict() {
        if (!hasEnded()) {
            releaseLater();
            session.remove(member);
        }
    }

    /** Returns the resource of a request, such as {@code lock "deploy"}. */
    static String describe(Json request) {
        return kindOf(request) + " \"" + request.text(kindOf(request)) + "\"";
    }

    private static String kindOf(Json request) {
        for (String kind : KINDS) {
            if (request.has(kind)) {
                return kind;
            }
        }
        throw new IllegalArgumentException("the request names no resource");
    }

    /** Returns whether {@code other} requests this hold's lock, and at least one of the two is exclusive. */
    boolean excludes(Json other) {
        return request.has("lock")
                && request.text("lock").equals(other.text("lock"))
                && !(request.flag("read") && other.flag("read"));
    }

    /** Returns a request that names the resource and the fencing token. */
    Json identify() {
        return resourceOf(request).with("fencing_token", token());
    }

    /** Returns a request that names only the resource. */
    static Json resourceOf(Json request) {
        return Json.of(kindOf(request), request.text(kindOf(request)));
    }

    @Override
    Json effectSource() {
        return Json.of("key", new String(key(), StandardCharsets.UTF_8));
    }

    byte[] key() {
        synchronized (monitor) {
            return key;
        }
    }

    @Override
    public long token() {
        synchronized (monitor) {
            return token;
        }
    }

    /**
     * Waits for the verdict on a hold that is {@linkplain Client.Builder#sessionGrace suspended}. If the cluster
     * confirms the hold, it is valid again with the same token and a new {@link #whenLost}. Work that was nested in it
     * stays lost. Returns at once if the hold is valid.
     *
     * <p>Called from the hold's callback, it first clears the interrupt with which the suspension was signalled.
     *
     * @throws LostException if the hold has ended, the grace period has passed, or the client is closing
     * @throws InterruptedException after any other interrupt; the hold stays suspended
     */
    public void resume() throws InterruptedException {
        while (true) {
            loss();
            if (acknowledgeSuspension()) {
                tryResume();
            } else if (isHeld()) {
                return;
            } else if (!isSuspended()) {
                check();
            }
        }
    }

    private void tryResume() throws InterruptedException {
        reportLoss();
        Period confirmed;
        context.shutdown.addResumption(this);
        try {
            confirmed = confirmOrLose(() -> !isSuspended());
        } finally {
            context.shutdown.removeWaiter(this);
        }
        // An enclosing hold's deadline may have passed without a signal yet.
        scope.enclosing().forEach(Scope::loss);
        if (confirmed != null && revive(confirmed)) {
            begin(0);
        }
    }

    /** Like {@link #resume}, but also confirms a valid hold, after {@code delay}. */
    void reconfirm(long delay) throws InterruptedException {
        BooleanSupplier isMoot = () -> phase() != Phase.HELD || surrendered;
        try {
            waiters.await(Clock.after(delay), isMoot);
            confirmOrLose(isMoot);
        } catch (InterruptedException e) {
            // A suspension interrupts the callback's thread too.
            if (!isMoot.getAsBoolean()) {
                throw e;
            }
        }
        resume();
    }

    private Period confirmOrLose(BooleanSupplier isMoot) throws InterruptedException {
        try {
            return confirm(Clock.NEVER, isMoot);
        } catch (BatonException e) {
            lose(new LostException(LostException.Code.RENEWAL_FAILED, "cannot confirm it: " + e.getMessage()));
            return null;
        }
    }

    /**
     * Waits for a live session, and retries the acquire call. It commits through Raft, so unlike the stream it cannot
     * miss a forced release. Returns the period in which the hold was confirmed, or null once {@code isMoot} holds.
     */
    Period confirm(long until, BooleanSupplier isMoot) throws InterruptedException {
        while (Clock.until(until) > 0 && waiters.await(until, () -> session.isLive() || isMoot.getAsBoolean())) {
            if (isMoot.getAsBoolean()) {
                return null;
            }
            Period current = session.period();
            try {
                Call call = acquireCall(acquireBody, until);
                call.refresh = () -> {
                    if (isMoot.getAsBoolean()) {
                        call.cancel();
                    }
                };
                Json status = session.runInterruptibly(call, current);
                merge(status);
                if (status.text("state").equals("HELD") && status.number("fencing_token") == token()) {
                    return current;
                } else if (!surrendered) {
                    lose(new LostException(LostException.Code.RELEASED, "it has ended during the outage"));
                }
            } catch (UnavailableException e) {
                continue;
            }
        }
        throw context.transport.unavailable("");
    }

    Call acquireCall(Json body, long until) {
        Call call = new Call("/v1/session/acquire", body, until);
        call.lane = request.has("priority") ? Call.Lane.ALONE : Call.Lane.POOLED;
        return call;
    }

    /** Returns a future that completes with the reason if a client asks for a release. The request is advisory. */
    public CompletableFuture<String> whenReleaseRequested() {
        return releaseRequested;
    }

    /** Writes a key, as {@link #write} does. */
    public long put(String key, String value) {
        return write(new Writes().put(key, value));
    }

    /** Deletes a key, as {@link #write} does. */
    public long delete(String key) {
        return write(new Writes().delete(key));
    }

    /**
     * Applies writes in one transaction that succeeds only while this hold and the client's enclosing holds last, and
     * returns its revision.
     *
     * @throws LostException if the hold has ended, in which case nothing was written
     * @throws InvalidException for a put under the name of the held lock or election, such as {@code orders/42/status}
     *     under {@code orders/42}
     */
    public long write(Writes writes) {
        writes.putKeys().forEach(this::checkOutsideWaitQueue);
        while (true) {
            check();
            List<Hold> enclosing = enclosingHolds();
            List<Json> fences = Stream.concat(Stream.of(this), enclosing.stream())
                    .map(Hold::fence)
                    .toList();
            Call call = context.transport
                    .newCall("/v3/kv/txn", writes.onlyIf(fences))
                    .write();
            call.fencingToken = token();
            Json response = context.transport.run(call);
            if (response.flag("succeeded")) {
                return response.object("header").number("revision");
            } else if (enclosing.stream().noneMatch(Hold::hasEnded)) {
                // Otherwise another thread has released an enclosing hold meanwhile, which is not a loss.
                LostException refusal = new LostException(LostException.Code.RELEASED, "a fenced write was refused");
                lose(refusal);
                throw refusal.about(this);
            }
        }
    }

    private List<Hold> enclosingHolds() {
        List<Hold> holds = new ArrayList<>();
        for (Scope outer : scope.enclosing()) {
            if (outer.grant instanceof Hold hold
                    && hold.context == context
                    && !hold.hasEnded()
                    && holds.size() < MAX_ENCLOSING_FENCES) {
                holds.add(hold);
            }
        }
        return holds;
    }

    private Json fence() {
        synchronized (monitor) {
            return Writes.createdAt(key, token);
        }
    }

    /** Rejects a key under the lock's name, which would count as a holder that never releases. */
    private void checkOutsideWaitQueue(String putKey) {
        String kind = kindOf(request);
        if (!kind.equals("lock") && !kind.equals("election")) {
            return;
        }
        for (String name : names) {
            if (putKey.startsWith(name + "/")) {
                throw new InvalidException("invalid key \"" + putKey + "\": it would block the wait queue of " + kind
                        + " \"" + name + "\"; use another prefix");
            }
        }
    }

    /** Changes the value that other clients see for this holder, such as the address of a leader. */
    public void proclaim(String value) {
        check();
        context.transport.write("/v1/proclaim", identify().with("value", value));
    }

    /**
     * Transfers the leadership to a waiter from {@link Election#status} that has a {@linkplain Election#priority
     * priority}. Stop the leader's work first. Success releases the hold without a loss, and interrupts its callback if
     * that runs in another thread.
     *
     * @throws ConflictException if there is no such candidate; the caller still leads
     * @throws OutcomeUnknownException if the handover may have happened; the hold is lost
     */
    public void handOver(LockStatus.Participant successor) {
        handOver(Json.of("session", successor.session()));
    }

    /** Like {@link #handOver(LockStatus.Participant)}, for the first candidate that has a priority and this value. */
    public void handOver(String value) {
        handOver(Json.of("value", Objects.requireNonNull(value, "value")));
    }

    private void handOver(Json successor) {
        if (!request.has("election")) {
            throw new InvalidException("cannot hand over " + this + ": only an election supports a handover");
        }
        surrender("/v1/hand-over", successor.with("election", request.text("election")));
    }

    /** Sends a write that ends the hold on the server. The hold stays valid only if that certainly had no effect. */
    void surrender(String path, Json body) {
        Call call = context.transport
                .newCall(path, body.with("fencing_token", token()))
                .write();
        check();
        synchronized (monitor) {
            if (surrendered) {
                throw new LostException(LostException.Code.RELEASED, this + " has been released");
            }
            surrendered = true;
        }
        try {
            context.transport.run(call);
        } catch (Throwable e) {
            if (e instanceof LostException cause) {
                lose(cause);
            } else if (call.isUncertain()) {
                lose(new LostException(LostException.Code.RELEASED, path + " may have ended the hold"));
            }
            LostException reported;
            synchronized (monitor) {
                surrendered = false;
                reported = withheld;
            }
            if (reported != null) {
                lose(reported);
            }
            throw e;
        }
        interruptOtherThread();
        release(context.settings.timeout);
    }

    /** Takes the hold away on the server, as an operator would, so that it is lost. Intended for tests. */
    public void forceRelease() {
        context.transport.write("/v1/release", identify());
    }

    /**
     * Releases the hold. Further calls do nothing. During an outage, the release continues in the background, after
     * the client's timeout, or after 1 s if the work was interrupted or the hold is lost. A {@linkplain
     * Acquirable#backgroundRelease background release} does not wait.
     *
     * @throws LostException after the release, if the hold was lost at any time
     */
    @Override
    public void close() {
        boolean cancelled = Thread.currentThread().isInterrupted()
                || failure instanceof InterruptedException
                || knownLoss() != null;
        long timeout = Math.min(context.settings.timeout, cancelled ? Transport.ALLOWANCE : Clock.NEVER);
        LostException cause = release(releasesInBackground ? 0 : timeout);
        if (cause != null) {
            throw cause.about(this);
        }
    }

    /** Ends the hold or the wait, and returns the cause if it had been lost. */
    LostException release(long timeout) {
        try {
            // The end of the hold lets a candidate campaign again, and that acquisition must carry this release.
            if (!end(this::markReleasing)) {
                return null;
            } else if (timeout == 0) {
                session.releases.start();
            } else {
                awaitRelease(Clock.after(timeout));
            }
            leave();
            return knownLoss();
        } catch (Throwable e) {
            // Unlike a background task, a flag needs no memory.
            releaseFailed = true;
            finish();
            throw e;
        }
    }

    private void awaitRelease(long until) {
        session.releases.await(this, until);
        LostException ending = session.loss();
        // A session that was revoked before its deadline may have ended during the work.
        boolean revoked =
                ending != null && ending != Session.CLOSED && ending.code() == LostException.Code.SESSION_EXPIRED;
        LostException reported;
        synchronized (monitor) {
            reported = !isReleased() && revoked ? ending : lostBefore;
        }
        if (reported != null && !surrendered) {
            recordLateLoss(reported);
        }
    }

    private void releaseLater() {
        markReleasing();
        session.releases.start();
    }

    /** Adds the hold to the session's pending releases, once. */
    void markReleasing() {
        synchronized (monitor) {
            if (releasePhase == null) {
                session.releases.add(id, this);
                releasePhase = Phase.RELEASING;
            }
        }
    }

    /** Records that the server no longer has the hold. {@code loss} is null unless the hold had already ended. */
    void markReleased(LostException loss) {
        synchronized (monitor) {
            releasePhase = Phase.RELEASED;
            lostBefore = loss;
            session.forgetHold(id);
            waiters.wake();
        }
    }

    boolean isReleased() {
        return phase() == Phase.RELEASED;
    }

    /** Drops a hold without a call, because the server has refused it or its release is taken care of. */
    void discard() {
        markReleased(null);
        leave();
    }

    /** Ends the hold's part in the session, although its release may still be pending. */
    private void leave() {
        end();
        if (limitTimer != null) {
            limitTimer.cancel(false);
        }
        session.remove(member);
        reportRelease();
        finish();
    }

    /** Takes the session's next ID. This precedes the request, because a report can be faster than the response. */
    long register() {
        session.add(member);
        long next = session.addHold(this);
        synchronized (monitor) {
            id = next;
        }
        return next;
    }

    /** Joins the session without an ID, because an ID that is never sent leaves a gap on the server. */
    void registerShard() {
        period = session.period();
        session.add(member);
    }

    long id() {
        synchronized (monitor) {
            return id;
        }
    }

    /** Applies a status from a renewal, the stream or the response to Acquire, which can arrive in any order. */
    void merge(Json status) {
        if (status.text("state").equals("LOST")) {
            LostException cause = LostException.from(status.object("lost"));
            if (cause.code() == LostException.Code.SESSION_EXPIRED) {
                session.end(cause);
            }
            synchronized (monitor) {
                if (surrendered) {
                    withheld = cause;
                    return;
                }
            }
            lose(cause);
            return;
        }
        synchronized (monitor) {
            if (!granted) {
                token = status.number("fencing_token");
                session.see(token);
                key = status.bytes("key");
                granted = status.text("state").equals("HELD");
            }
            exceedsLimit = status.flag("exceeds_limit");
            draining = status.flag("draining");
            waiters.wake();
        }
        if (status.has("release_requested")) {
            context.threads.complete(
                    releaseRequested, status.object("release_requested").text("reason"));
        }
        if (draining) {
            onDraining.run();
        }
    }

    /** Logs the warning of a reported status, if its text has changed. */
    void logWarning(Json status) {
        String text = status.text("warning");
        synchronized (monitor) {
            if (text.equals(warning)) {
                return;
            }
            warning = text;
        }
        if (!text.isEmpty()) {
            Threads.LOG.log(Level.WARNING, "waiting for " + this + ": " + text);
        }
    }

    /** Waits until the hold is granted or lost, and returns false if the deadline passes first. */
    boolean awaitGrant(long deadline) throws InterruptedException {
        return waiters.await(deadline, this::isDecided);
    }

    private boolean isDecided() {
        synchronized (monitor) {
            boolean decided = granted || knownLoss() != null;
            if (!decided && exceedsLimit) {
                throw new ConflictException("cannot acquire " + this + ": the permits exceed its limit");
            }
            return decided;
        }
    }

    boolean isDraining() {
        return draining;
    }

    /** Sets an action that runs at least once when the registration is draining. It must not block. */
    void onDraining(Runnable action) {
        onDraining = action;
        if (draining) {
            action.run();
        }
    }
}
