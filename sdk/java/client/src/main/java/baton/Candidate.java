package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;

/** A running campaign that survives outages and losses. See {@link Election#run}. */
public final class Candidate implements AutoCloseable {
    private static final LostException STOPPING =
            new LostException(LostException.Code.RELEASED, "the candidate is stopping");

    private final Task task;
    private volatile Hold term;

    Candidate(Acquirable candidacy, Acquirable.Action<Exception> lead) {
        task = new Task(candidacy.context, "candidate");
        task.start(() -> task.supervise(() -> campaign(candidacy, lead)), new Shutdown.Loop(this::stop, 0));
    }

    private void campaign(Acquirable candidacy, Acquirable.Action<Exception> lead) {
        if (term != null) {
            // The failure that caused this restart may have skipped the release.
            term.release(Transport.SHORT);
        }
        while (!task.isStopping()) {
            task.enter();
            try {
                term = candidacy.acquire();
            } catch (InterruptedException e) {
                continue;
            } catch (BatonException e) {
                if (task.isLost() || task.isStopping()) {
                    return;
                } else if (e.isPermanent()) {
                    throw e;
                }
                Threads.LOG.log(Level.WARNING, "cannot campaign, retrying: " + e.getMessage());
                task.pause();
                continue;
            }
            if (task.isStopping()) {
                term.release(Transport.SHORT);
            } else if (!serve(term, lead)) {
                return;
            }
        }
    }

    /** Runs one term, and returns whether it ended by a loss, by an outage or by {@link #close}. */
    private boolean serve(Hold leadership, Acquirable.Action<Exception> lead) {
        try {
            Acquirable.perform(leadership, Acquirable.withoutResult(lead));
            return leadership.knownLoss() != null;
        } catch (Error e) {
            if (e != leadership.failure) {
                throw e;
            }
            task.fail(e);
            return false;
        } catch (Exception e) {
            boolean outage = e instanceof UnavailableException || e instanceof OutcomeUnknownException;
            if (task.isLost() || task.isStopping()) {
                return true;
            } else if (leadership.knownLoss() == null && !outage) {
                task.fail(e);
                return false;
            }
            Threads.LOG.log(Level.WARNING, "campaigning again: " + e);
            if (outage) {
                // The work may fail again at once, for example on a call to another cluster.
                task.pause(Clock.millis(ThreadLocalRandom.current().nextLong(200, 400)));
            }
            return true;
        }
    }

    /** Reads the clock, and returns whether this candidate leads. */
    public boolean isLeader() {
        Hold current = term;
        return current != null && current.isHeld();
    }

    /**
     * Waits until the candidate has stopped.
     *
     * @throws ExecutionException if the work threw an exception without a loss or an outage, the cluster refused the
     *     campaign, or an enclosing hold was lost
     */
    public void await() throws InterruptedException, ExecutionException {
        task.await();
    }

    private void stop() {
        if (!task.stop()) {
            return;
        }
        Hold current = term;
        if (current != null && current.isHeld()) {
            current.dismiss(STOPPING);
        } else {
            task.interrupt();
        }
    }

    /** Signals a loss to the work, waits for it to return, and resigns. */
    @Override
    public void close() {
        stop();
        task.joinUnlessExiting();
    }
}
