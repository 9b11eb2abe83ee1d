package baton;

/** One request for a hold, across the retries and sessions that it takes. */
final class Acquisition {
    private static final long RESIGNATION_POLL_MILLIS = 10;

    private final Context context;
    private final Json request;
    private final boolean nested;
    private final long maxHold;
    private final long deadline;
    private final boolean noWait;
    private long callDeadline;

    /** Prepares a request that waits until {@code deadline}, or only tries if that has passed. */
    Acquisition(Context context, Json request, boolean nested, long maxHold, long deadline) {
        this.context = context;
        this.request = request;
        this.nested = nested;
        this.maxHold = maxHold;
        this.deadline = deadline;
        noWait = Clock.until(deadline) <= 0;
        callDeadline = context.transport.firstResponseDeadline(deadline);
    }

    Hold run() throws InterruptedException {
        Observation observation = Hold.observe(context, Hook.Kind.ACQUIRE, request, 0);
        Hold hold = null;
        try {
            hold = acquire();
            observation.end(Hook.Outcome.OK, null);
            hold.begin(maxHold);
            return hold;
        } catch (Throwable e) {
            if (hold != null) {
                hold.release(Transport.SHORT);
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

    private Hold acquire() throws InterruptedException {
        try {
            while (true) {
                checkAllowed();
                Hold hold = new Hold(context, context.session(callDeadline), request, null);
                if (request.has("priority") && hold.session.resigning.containsValue(request.text("election"))) {
                    // The server refuses a priority until the session's previous candidacy has been released.
                    Thread.sleep(RESIGNATION_POLL_MILLIS);
                } else if (attempt(hold)) {
                    return hold;
                }
                if (Clock.until(callDeadline) <= 0) {
                    checkAllowed();
                    throw context.transport.unavailable("");
                }
            }
        } catch (InterruptedException e) {
            // If the loss of an enclosing callback's hold is the cause, the interrupt remains for that callback.
            Thread.currentThread().interrupt();
            checkEnclosing();
            Thread.interrupted();
            throw e;
        }
    }

    private void checkAllowed() {
        checkEnclosing();
        context.shutdown.admit();
    }

    private void checkEnclosing() {
        if (nested) {
            Scope.checkCurrent(context);
        }
    }

    /** Returns whether the hold was granted. Otherwise it has been ended, and a new ID or a new session is needed. */
    private boolean attempt(Hold hold) throws InterruptedException {
        Session session = hold.session;
        Json body = request.copy()
                .with("session", session.id)
                .with("no_wait", noWait)
                .with("parent", parent(session));
        // The ID is taken last, because it goes stale when a later hold of another thread ends.
        long id = hold.register();
        Call call = null;
        boolean handedOver = false;
        try {
            context.shutdown.addWaiter(hold);
            if (nested) {
                hold.nest();
                // The session may be newer than that of an enclosing hold.
                checkEnclosing();
            }
            call = new Call("/v1/session/acquire", body.with("id", id), callDeadline);
            hold.merge(send(hold, call), false);
            // Having reached the cluster, the wait outlasts an outage.
            callDeadline = Math.max(callDeadline, deadline);
            if (!hold.awaitGrant(deadline)) {
                throw new BusyException(hold + (noWait ? " is busy" : " is still busy after the timeout"));
            }
            context.shutdown.removeWaiter(hold);
            if (hold.knownLoss() == Shutdown.CLOSING) {
                throw new ClosedException("the client is closed");
            } else if (nested) {
                hold.own();
            }
            hold.check();
            handedOver = true;
            return true;
        } catch (BatonException e) {
            boolean stale = e.reason().equals("STALE_HOLD_ID");
            if (call == null || stale || e.reason().equals("BUSY")) {
                hold.discard();
            }
            boolean endedWithSession =
                    (e instanceof LostException || e instanceof UnavailableException) && session.loss() != null;
            if (stale || endedWithSession) {
                return false;
            } else if (e instanceof InvalidException && e.getMessage().contains("unknown field \"priority\"")) {
                throw new UnsupportedException("the server does not support priorities; upgrade batond", "UNSUPPORTED");
            }
            throw e;
        } finally {
            if (!handedOver) {
                context.shutdown.removeWaiter(hold);
                hold.release(Math.min(Transport.SHORT, context.settings.timeout));
            }
        }
    }

    private Json send(Hold hold, Call call) throws InterruptedException {
        call.latest = noWait ? Clock.NEVER : deadline;
        call.mayBlock = request.has("priority");
        try {
            return hold.session.runInterruptibly(call);
        } catch (BatonException e) {
            boolean stale = e.reason().equals("STALE_HOLD_ID");
            if (stale) {
                // The cluster has responded, so the client's timeout starts again.
                callDeadline = Math.max(callDeadline, Math.min(Clock.after(context.settings.timeout), call.latest));
            }
            if (Clock.until(Math.max(callDeadline, call.latest)) <= 0
                    && (stale || e instanceof UnavailableException && context.transport.isServingOthers(call))) {
                throw new BusyException("the timeout passed while the request for " + hold + " waited for other calls");
            }
            throw e;
        }
    }

    private long parent(Session session) {
        if (!nested) {
            return 0;
        }
        long parent = 0;
        for (Scope scope : Scope.current(context)) {
            // The server knows a shard's ownership under no hold ID.
            if (scope.grant instanceof Hold hold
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
