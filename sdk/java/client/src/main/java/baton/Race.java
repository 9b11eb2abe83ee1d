package baton;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;

/**
 * An attempt at the client's endpoint, and its hedges. The attempt runs in the caller's thread, so a prompt response
 * costs only a timer. Each hedge has a platform thread, which the application's virtual threads cannot starve.
 */
final class Race {
    private static final long CLEANUP_DELAY_MAX = Clock.millis(3000);
    /** Number of hedge delays after which a hedge is dropped. */
    private static final int HEDGE_LIFETIME = 7;

    private final Transport transport;
    private final Call call;
    private final Route from;
    private final long began = Clock.now();
    private final List<Exchange> open = new ArrayList<>();
    private long delay;
    private int hedges;
    private Future<?> timer;
    private boolean ended;
    /** The first final outcome, unless the race has ended without one. */
    private Outcome winner;

    Race(Transport transport, Call call, Route from) {
        this.transport = transport;
        this.call = call;
        this.from = from;
        delay = transport.hedgeDelayOf(call);
    }

    /** Returns the first final outcome, or else the failure of the first attempt. An interrupt stays set. */
    Outcome run() {
        boolean mayHedge = call.lane != Call.Lane.WATCH && call.lane != Call.Lane.PROBE;
        long firstDelay = call.hedging == null ? delay : Math.max(delay, call.hedging.firstMin());
        Exchange first = new Exchange(transport, call, from, firstDelay);
        Outcome outcome;
        try {
            open.add(first);
            schedule(mayHedge ? call.serverWait + firstDelay : Clock.NEVER);
            call.onCancel(() -> end(null));
            outcome = first.run();
            if (outcome.isFinal(call)) {
                end(outcome);
            } else if (mayHedge && isStuck(outcome)) {
                outcome.record();
                awaitHedges();
            }
        } finally {
            end(null);
        }
        if (winner == null || winner == outcome) {
            return outcome;
        }
        first.close();
        if (!call.cleanup && from.heard < began) {
            transport.routes.failOver(from, winner.exchange().route);
        } else {
            winner.exchange().route.retire();
        }
        return winner;
    }

    /** Returns whether the client stays at a failed endpoint, so that only hedges can reach the others. */
    private boolean isStuck(Outcome failure) {
        return !failure.mayMove(call) && !failure.asksToStay() && !failure.wasAborted() && !from.isRetired();
    }

    private synchronized void awaitHedges() {
        if (hedges == 0) {
            schedule(0);
        }
        try {
            while (!ended) {
                wait();
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    private synchronized void schedule(long nanos) {
        if (timer != null) {
            timer.cancel(false);
        }
        if (!ended) {
            timer = transport.threads.schedule(Math.min(nanos, Clock.until(call.deadline)), this::tick);
        }
    }

    private void tick() {
        if (Clock.until(call.deadline) <= 0) {
            end(null);
        } else {
            transport.threads.request(transport.threads.supervised(this::hedge));
        }
    }

    private void hedge() {
        call.refresh.run();
        Exchange exchange;
        Future<?> drop;
        int step;
        synchronized (this) {
            if (ended) {
                return;
            } else if (call.cleanup) {
                delay = Math.max(delay, Math.min(2 * delay, CLEANUP_DELAY_MAX));
            }
            step = ++hedges;
            exchange = new Exchange(transport, call, transport.routes.after(from, step), delay);
            open.add(exchange);
            schedule(call.serverWait + nextDelay());
            drop = transport.threads.schedule(HEDGE_LIFETIME * (call.serverWait + delay), exchange::abort);
        }
        Outcome outcome = null;
        try {
            outcome = exchange.run();
        } finally {
            drop.cancel(false);
            conclude(exchange, step, outcome);
        }
    }

    /** Returns the time from one hedge to the next. */
    private long nextDelay() {
        long left = Clock.until(call.sessionDeadline);
        if (left <= 0) {
            return delay;
        }
        return Math.min(delay, Math.max(left / transport.routes.size(), Transport.SHORTEST_HEDGE_DELAY));
    }

    /** {@code outcome} is null after an unexpected failure. */
    private synchronized void conclude(Exchange exchange, int step, Outcome outcome) {
        if (outcome != null && outcome.isFinal(call) && end(outcome)) {
            return;
        }
        open.remove(exchange);
        exchange.close();
        exchange.route.retire();
        if (outcome != null && !ended) {
            outcome.record();
            // As in a failover, a failure leads on at once, with a backoff after each round.
            int size = transport.routes.size();
            if (step == hedges) {
                schedule(step % size == 0 ? Math.min(Transport.backoff(step / size), nextDelay() / 2) : 0);
            }
        }
    }

    /** Aborts all attempts but that of {@code outcome}, which may be null. Returns false if the race had ended. */
    private synchronized boolean end(Outcome outcome) {
        if (ended) {
            return false;
        }
        ended = true;
        winner = outcome;
        if (timer != null) {
            timer.cancel(false);
        }
        for (Exchange exchange : open) {
            if (outcome == null || exchange != outcome.exchange()) {
                exchange.abort();
            }
        }
        notifyAll();
        return true;
    }
}
