package baton;

import java.util.ArrayList;
import java.util.List;
import java.util.function.BiFunction;
import java.util.function.Consumer;

/** One request for a hold, across the retries and sessions that it takes. */
final class Acquisition {
    private final Context context;
    private final Json request;
    private final HoldOptions options;
    private final boolean noWait;
    /** The end of the wait in the queue. */
    private final long deadline;
    /** The end of the allowance, which bounds everything else. A try has only the client's timeout. */
    private final long limit;

    private long callDeadline;
    private boolean forCallback;
    private Runnable onAccepted = () -> {};

    /** Starts the clock of a request that waits for {@code timeout} nanoseconds, or only tries if that is 0. */
    Acquisition(Context context, Json request, HoldOptions options, long timeout) {
        this.context = context;
        this.request = request;
        this.options = options;
        noWait = timeout == 0;
        deadline = Clock.after(timeout);
        limit = noWait ? Clock.NEVER : Clock.plus(deadline, Transport.ALLOWANCE);
        callDeadline = Math.min(Clock.after(context.settings.timeout), limit);
    }

    /** Makes a read that precedes {@link #run}, within the same time limits. */
    Json read(String path, Json body) throws InterruptedException {
        Call call = new Call(path, body, callDeadline);
        call.latest = limit;
        Json response = context.transport.runInterruptibly(call);
        callDeadline = call.deadline;
        return response;
    }

    /** Sets an action that runs whenever the cluster has queued or granted the request. */
    Acquisition onAccepted(Runnable action) {
        onAccepted = action;
        return this;
    }

    /** Like {@link #run}, for a hold that lasts as long as a callback. End it with {@link HoldState#conclude}. */
    HoldState runForCallback() throws InterruptedException {
        forCallback = true;
        return run();
    }

    /** Acquires a bare hold or a registration. */
    HoldState run() throws InterruptedException {
        Observation observation = HoldState.observe(context, Hook.Kind.ACQUIRE, request, 0);
        HoldState hold = null;
        try {
            hold = acquire();
            observation.end(Hook.Outcome.OK, null);
            hold.releasesInBackground = options.backgroundRelease();
            hold.begin(options.maxHold());
            return hold;
        } catch (Throwable e) {
            if (hold != null) {
                hold.release(0);
            }
            observation.end(outcomeOf(e), e);
            throw e;
        }
    }

    private static Hook.Outcome outcomeOf(Throwable error) {
        if (error instanceof BusyException) {
            return Hook.Outcome.BUSY;
        } else if (error instanceof InterruptedException || error instanceof ClosedException) {
            return Hook.Outcome.CANCELLED;
        }
        return error instanceof LostException ? Hook.Outcome.LOST : Hook.Outcome.ERROR;
    }

    private HoldState acquire() throws InterruptedException {
        try {
            while (true) {
                checkAllowed();
                HoldState hold = new HoldState(context, context.session(callDeadline), request, null);
                if (attempt(hold)) {
                    return hold;
                }
                checkRetry();
            }
        } catch (BusyException e) {
            throw named(e, BusyException::new);
        } catch (DeniedException e) {
            throw named(e, DeniedException::new);
        } catch (UnavailableException e) {
            throw named(e, UnavailableException::new);
        } catch (InterruptedException e) {
            // If the loss of an enclosing callback's hold is the cause, the interrupt remains for that callback.
            Thread.currentThread().interrupt();
            checkEnclosing();
            Thread.interrupted();
            throw e;
        }
    }

    /** Names the resource in a copy of the error, because callers share a failure to open the session. */
    private BatonException named(BatonException error, BiFunction<String, String, BatonException> create) {
        String resource = HoldState.describe(request);
        String message = error.getMessage();
        return message.contains(resource) ? error : create.apply(message + " (" + resource + ")", error.reason());
    }

    private void checkRetry() {
        checkAllowed();
        if (Clock.until(callDeadline) <= 0) {
            throw context.transport.unavailable("");
        }
    }

    private void checkAllowed() {
        checkEnclosing();
        context.shutdown.admit();
    }

    private void checkEnclosing() {
        if (options.nested()) {
            Scope.checkCurrent(context);
        }
    }

    /** Returns whether the hold was granted. Otherwise it has been ended, and a new ID or a new session is needed. */
    private boolean attempt(HoldState hold) throws InterruptedException {
        Session session = hold.session;
        Json body = request.copy().with("session", session.id).with("parent", parent(session));
        // The ID is taken last, because it goes stale once enough later holds have ended.
        long id = hold.register();
        boolean handedOver = false;
        try {
            hold.acquireBody = body.with("id", id);
            context.shutdown.addWaiter(hold);
            if (options.nested()) {
                hold.nest();
                // The session may be newer than that of an enclosing hold.
                checkEnclosing();
            }
            awaitGrant(hold);
            markInUse(hold);
            context.shutdown.removeWaiter(hold);
            if (hold.knownLoss() == Shutdown.CLOSING) {
                throw new ClosedException("the client is closed");
            }
            hold.check();
            handedOver = true;
            return true;
        } catch (BatonException e) {
            boolean stale = e.reason().equals("STALE_HOLD_ID");
            if (stale || e.reason().equals("BUSY")) {
                hold.discard();
            }
            if (stale) {
                // The cluster has responded, so the client's timeout starts again.
                callDeadline = Math.max(callDeadline, Math.min(Clock.after(context.settings.timeout), limit));
            }
            boolean endedWithSession =
                    (e instanceof LostException || e instanceof UnavailableException) && session.loss() != null;
            boolean suspended = e instanceof LostException lost && lost.code() == LostException.Code.SUSPENDED;
            if (stale || endedWithSession || suspended) {
                return false;
            }
            throw e;
        } finally {
            if (!handedOver) {
                context.shutdown.removeWaiter(hold);
                hold.release(0);
            }
        }
    }

    private void markInUse(HoldState hold) {
        if (forCallback) {
            hold.expectWork();
        } else if (HoldState.hasWaitQueue(request)) {
            context.shutdown.addBare(hold);
        }
    }

    /** Sends the request, and waits until the hold is granted or lost. */
    private void awaitGrant(HoldState hold) throws InterruptedException {
        Period period = hold.session.period();
        if (noWait || Clock.until(deadline) <= 0 || !waitInQueue(hold)) {
            decide(hold);
        }
        if (HoldState.hasWaitQueue(request)) {
            while (period != null && hold.loss() == null && period.cause() != null) {
                period = hold.confirm(callDeadline, () -> hold.knownLoss() != null);
            }
            hold.period = period;
        }
    }

    /** Returns false if the timeout passes in the wait queue. */
    private boolean waitInQueue(HoldState hold) throws InterruptedException {
        if (!ask(hold, false)) {
            return true;
        }
        // Having been queued, the wait outlasts an outage.
        callDeadline = limit;
        hold.session.watch.beginWait();
        try {
            return hold.awaitGrant(deadline);
        } finally {
            hold.session.watch.endWait();
        }
    }

    /** Lets the server grant or end the request. The client may not have heard of a waiter's grant yet. */
    private void decide(HoldState hold) throws InterruptedException {
        try {
            if (ask(hold, true)) {
                throw new UnavailableException("the cluster has queued a request that must not wait", "");
            }
        } catch (BusyException e) {
            throw noWait ? e : new BusyException(hold + " is still busy after the timeout", e.reason());
        }
    }

    /** Sends the request with pending releases. Returns whether the hold is waiting. */
    private boolean ask(HoldState hold, boolean mustNotWait) throws InterruptedException {
        List<Consumer<Boolean>> taken = new ArrayList<>();
        List<Json> releases = context.releasesFor(hold.names, !mustNotWait, taken);
        Json body = hold.acquireBody
                .copy()
                .with("no_wait", mustNotWait)
                .with("releases", releases.isEmpty() ? null : releases);
        Call call = hold.acquireCall(body, callDeadline);
        call.latest = limit;
        Json status = new Json();
        try {
            status = hold.session.runInterruptibly(call);
        } finally {
            for (Consumer<Boolean> release : taken) {
                release.accept(status.flag("releases_ended"));
            }
        }
        hold.merge(status);
        onAccepted.run();
        return !status.text("state").equals("HELD") && !status.text("state").equals("LOST");
    }

    private long parent(Session session) {
        if (!options.nested()) {
            return 0;
        }
        long parent = 0;
        for (Scope scope : Scope.current(context)) {
            // The server knows a shard's ownership under no hold ID.
            if (scope.grant instanceof HoldState hold
                    && hold.session == session
                    && hold.shard == null
                    && hold.isOwn()
                    && !hold.hasEnded()) {
                // A release out of order breaks the chain of parents, and would hide this deadlock from the server.
                if (parent == 0 || hold.excludes(request)) {
                    parent = hold.id();
                }
            }
        }
        return parent;
    }
}
