package baton;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;

/** A hold's state machine in the session protocol. The application gets a {@link Hold} for each of its runs. */
final class HoldState extends GrantState {
    private static final LostException TAKEN_AWAY =
            new LostException(LostException.Code.RELEASED, "another thread has released it");

    /** Keeps a fenced write within the server's limit on the comparisons of a transaction. */
    private static final int MAX_ENCLOSING_FENCES = 63;

    private static final String HANDOVER_PATH = "/v1/hand-over";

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

    /** The value that other clients see. */
    volatile String value;

    final CompletableFuture<String> releaseRequested = new CompletableFuture<>();

    private final Json request;
    private final Thread owner = Thread.currentThread();
    private final Session.Member member = new Session.Member() {
        @Override
        public void lose(LostException cause) {
            HoldState.this.lose(cause);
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
    /** Why the wait can never succeed, or empty. */
    private String conflict = "";

    private boolean overdue;
    /** A loss that was reported during a surrender. */
    private LostException withheld;
    /** The loss that the response to the release has reported. */
    private LostException lostBefore;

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

    HoldState(Context context, Session session, Json request, Shard shard) {
        super(context, session, describe(request));
        this.request = request;
        this.shard = shard;
        value = request.text("value");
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

    /** Returns whether the calling thread has acquired this hold. */
    boolean isOwn() {
        return owner == Thread.currentThread();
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

    byte[] key() {
        synchronized (monitor) {
            return key;
        }
    }

    long token() {
        synchronized (monitor) {
            return token;
        }
    }

    /** See {@link Hold#resume}. */
    void resume() throws InterruptedException {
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

    /** Like {@link #resume}, but also confirms a valid hold. */
    void reconfirm() throws InterruptedException {
        BooleanSupplier isMoot = () -> phase() != Phase.HELD || surrendered;
        try {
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

    /** See {@link Hold#write}. */
    long write(Writes writes) {
        writes.putKeys().forEach(this::checkOutsideWaitQueue);
        while (true) {
            check();
            List<HoldState> enclosing = enclosingHolds();
            List<Json> fences = Stream.concat(Stream.of(this), enclosing.stream())
                    .map(HoldState::fence)
                    .toList();
            Call call = context.transport
                    .newCall("/v3/kv/txn", writes.onlyIf(fences))
                    .write();
            call.fencingToken = token();
            Json response = context.transport.run(call);
            if (response.flag("succeeded")) {
                return response.object("header").number("revision");
            } else if (enclosing.stream().noneMatch(HoldState::hasEnded)) {
                // Otherwise another thread has released an enclosing hold meanwhile, which is not a loss.
                LostException refusal = new LostException(LostException.Code.RELEASED, "a fenced write was refused");
                lose(refusal);
                throw refusal.about(this);
            }
        }
    }

    private List<HoldState> enclosingHolds() {
        List<HoldState> holds = new ArrayList<>();
        for (Scope outer : scope.enclosing()) {
            if (outer.grant instanceof HoldState hold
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

    void proclaim(String proclaimed) {
        context.transport.write("/v1/proclaim", identify().with("value", proclaimed));
        value = proclaimed;
    }

    void handOver(Json successor) {
        if (!request.has("election")) {
            throw new InvalidException("cannot hand over " + this + ": only an election supports a handover");
        }
        Json body = successor.with("election", request.text("election"));
        Run stopped = beginHandover();
        if (stopped == null) {
            surrender(HANDOVER_PATH, body);
            return;
        }
        try {
            awaitListeners();
            sendSurrender(HANDOVER_PATH, body);
            release(context.settings.timeout);
        } finally {
            synchronized (monitor) {
                stopped.handover = Run.Handover.SETTLED;
            }
            waiters.wake();
        }
    }

    /** Ends and returns a background candidate's run, whose loop then waits for the handover. Else returns null. */
    private Run beginHandover() {
        check();
        synchronized (monitor) {
            Run current = run;
            if (!current.endsAtSignal()) {
                return null;
            } else if (current.hasEnded()) {
                throw Run.ENDED.about(this);
            }
            surrendered = true;
            current.handover = Run.Handover.PENDING;
            if (!isOwn()) {
                current.interruptedByHandover = true;
                interruptWork();
            }
            current.end();
            return current;
        }
    }

    /** Sends a write that ends the hold on the server. The hold stays valid only if that certainly had no effect. */
    void surrender(String path, Json body) {
        check();
        synchronized (monitor) {
            if (surrendered) {
                throw new LostException(LostException.Code.RELEASED, this + " has been released");
            }
            surrendered = true;
        }
        sendSurrender(path, body);
        stopWork();
        release(context.settings.timeout);
    }

    /** Sends the write of a surrender, and clears {@link #surrendered} if it fails. */
    private void sendSurrender(String path, Json body) {
        Call call = null;
        try {
            call = context.transport
                    .newCall(path, body.with("fencing_token", token()))
                    .write();
            context.transport.run(call);
        } catch (Throwable e) {
            if (e instanceof LostException cause) {
                lose(cause);
            } else if (call != null && call.isUncertain()) {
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
    }

    /** See {@link Hold#close}. */
    void close() {
        synchronized (monitor) {
            if (run.handover == Run.Handover.PENDING) {
                // Work may react to a handover's signal with a release, which must not overtake the handover.
                run.hasDeferredRelease = true;
                return;
            }
        }
        LostException cause = giveBack();
        if (cause != null && (cause != TAKEN_AWAY || isOwn())) {
            throw cause.about(this);
        }
    }

    /** Releases the hold after its callback has returned. */
    void conclude() {
        try {
            endWork();
            giveBack();
        } finally {
            finish();
        }
    }

    private LostException giveBack() {
        stopWork();
        boolean cancelled = Thread.currentThread().isInterrupted()
                || failure instanceof InterruptedException
                || knownLoss() != null;
        long timeout = Math.min(context.settings.timeout, cancelled ? Transport.ALLOWANCE : Clock.NEVER);
        return release(releasesInBackground ? 0 : timeout);
    }

    /** Precedes a release that the application asks for. Only the owner of a bare hold ends it without a signal. */
    private void stopWork() {
        if (hasEnded()) {
            return;
        } else if (hasCallback() && !isOwn() && !run.hasEnded()) {
            dismiss(TAKEN_AWAY);
        }
        if (hasCallback() || !isOwn()) {
            run.end();
        }
        awaitListeners();
    }

    /** Ends the hold or the wait, and returns the cause if it had been lost. */
    LostException release(long timeout) {
        try {
            // The end of the hold lets a candidate campaign again, and that acquisition must carry this release.
            if (!end(() -> markReleasing(releasesInBackground && timeout == 0))) {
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
        markReleasing(false);
    }

    private void markReleasing(boolean lingers) {
        synchronized (monitor) {
            if (releasePhase == null) {
                session.releases.add(id, this, lingers);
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

    /** Returns whether the release has yet to begin. */
    @Override
    boolean isInUse() {
        synchronized (monitor) {
            return releasePhase == null;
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
        if (!hasCallback()) {
            context.shutdown.removeBare(this);
        }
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
        context.warnings.log(this, status.text("warning"));
        if (status.object("lost").text("code").equals("NAME_COLLISION")) {
            refuse(status.object("lost").text("reason"));
            return;
        } else if (status.flag("exceeds_limit")) {
            refuse("the permits exceed its limit");
        }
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

    private void refuse(String why) {
        synchronized (monitor) {
            conflict = why;
            waiters.wake();
        }
    }

    /** Waits until the hold is granted or lost, and returns false if the deadline passes first. */
    boolean awaitGrant(long deadline) throws InterruptedException {
        return waiters.await(deadline, this::isDecided);
    }

    private boolean isDecided() {
        synchronized (monitor) {
            boolean decided = granted || knownLoss() != null;
            if (!decided && !conflict.isEmpty()) {
                throw new ConflictException("cannot acquire " + this + ": " + conflict, "CONFLICT");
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
