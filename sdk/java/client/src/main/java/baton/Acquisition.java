package baton;

import java.util.ArrayList;
import java.util.List;

/** One request for a hold, across the retries and sessions that it takes. */
final class Acquisition {
    /** Each thread's holds, outermost first. Released holds are removed by the thread's next acquisition. */
    private static final ThreadLocal<List<Hold>> ENCLOSING = ThreadLocal.withInitial(ArrayList::new);

    private final Context context;
    private final Json request;
    private final boolean nested;
    private final long deadline;
    private final boolean noWait;
    private long callDeadline;

    /** Prepares a request that waits until {@code deadline}, or only tries if that has passed. */
    Acquisition(Context context, Json request, boolean nested, long deadline) {
        this.context = context;
        this.request = request;
        this.nested = nested;
        this.deadline = deadline;
        noWait = Clock.until(deadline) <= 0;
        callDeadline = context.transport.firstResponseDeadline(deadline);
    }

    Hold run() throws InterruptedException {
        while (true) {
            Hold hold = new Hold(context, context.session(callDeadline), request);
            if (attempt(hold)) {
                if (nested) {
                    ENCLOSING.get().add(hold);
                }
                return hold;
            } else if (Clock.until(callDeadline) <= 0) {
                throw context.transport.unavailable("");
            }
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
            call = new Call("/v1/session/acquire", body.with("id", id), callDeadline);
            hold.merge(session.runInterruptibly(call), false);
            // Having reached the cluster, the wait outlasts an outage.
            callDeadline = Math.max(callDeadline, deadline);
            if (!hold.awaitGrant(deadline)) {
                throw new BusyException(hold + (noWait ? " is busy" : " is still busy after the timeout"));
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
            }
            throw e;
        } finally {
            if (!handedOver) {
                hold.release(Math.min(Transport.SHORT, context.settings.timeout));
            }
        }
    }

    private long parent(Session session) {
        if (!nested) {
            return 0;
        }
        List<Hold> enclosing = ENCLOSING.get();
        enclosing.removeIf(Hold::hasEnded);
        long innermost = 0;
        for (Hold hold : enclosing) {
            if (hold.session != session) {
                continue;
            }
            innermost = hold.id();
            // A release out of order breaks the chain of parents, and would hide this deadlock from the server.
            if (hold.excludes(request)) {
                break;
            }
        }
        return innermost;
    }
}
