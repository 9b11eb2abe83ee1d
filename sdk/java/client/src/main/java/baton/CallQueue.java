package baton;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Executor;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;

/**
 * Limits the requests in flight. A call that gets a slot is sent alone, by its own thread. The backlog is sent in
 * batches by the client's threads, because the interrupt of a caller would close the connection of the whole batch.
 */
final class CallQueue {
    private final int batchMax;
    private final Executor executor;
    private final Consumer<Batch> sender;
    private final Set<Entry> backlog = new LinkedHashSet<>();
    private int freeSlots;
    /** When a member last served a call of this queue. */
    private volatile long served;

    /** A call's position in the queue, for one attempt. */
    static final class Entry {
        private final Call call;
        private final Thread thread = Thread.currentThread();
        /** Start of the waiting time that has not been added to the call's deadline. */
        private long since = Clock.now();

        private volatile boolean hasSlot;
        private volatile Batch batch;

        private Entry(Call call) {
            this.call = call;
        }

        /** Returns whether the caller must send the call itself, and then release its slot. */
        boolean hasSlot() {
            return hasSlot;
        }

        /** Returns the batch that has taken the call, or null. The caller must leave that batch. */
        Batch batch() {
            return batch;
        }
    }

    CallQueue(int slots, int batchMax, Executor executor, Consumer<Batch> sender) {
        freeSlots = slots;
        this.batchMax = batchMax;
        this.executor = executor;
        this.sender = sender;
    }

    /** Waits for a slot or for the end of the call's batch, or else until a deadline, cancellation or interrupt. */
    Entry await(Call call) {
        Entry entry = new Entry(call);
        synchronized (this) {
            if (freeSlots > 0) {
                freeSlots--;
                entry.hasSlot = true;
                return entry;
            }
            backlog.add(entry);
        }
        while (!entry.hasSlot && (entry.batch == null || !entry.batch.hasEnded)) {
            if (call.isOver() && withdraw(entry)) {
                break;
            }
            call.park(Clock.NEVER);
        }
        return entry;
    }

    /** Returns false if the call has been given more time instead. */
    private synchronized boolean withdraw(Entry entry) {
        if (backlog.contains(entry)) {
            postpone(entry);
        }
        boolean over = entry.call.isOver();
        if (over) {
            backlog.remove(entry);
        }
        return over;
    }

    /** A backlog that is being served is not an outage, so the time in it does not count toward the timeout. */
    private void postpone(Entry entry) {
        long waited = served - entry.since;
        if (waited > 0) {
            entry.since += waited;
            entry.call.postpone(waited);
        }
    }

    void noteServed() {
        served = Clock.now();
    }

    /** Releases the slot of a call that was sent alone. */
    void release() {
        if (keepSlotForBatch()) {
            try {
                executor.execute(this::sendBacklog);
            } catch (Throwable e) {
                // Without another thread, the calls are sent alone.
                passSlot();
            }
        }
    }

    private synchronized boolean keepSlotForBatch() {
        boolean keep = Math.min(backlog.size(), batchMax) > 1;
        if (!keep) {
            passSlot();
        }
        return keep;
    }

    private synchronized void passSlot() {
        freeSlots++;
        while (freeSlots > 0 && !backlog.isEmpty()) {
            Entry first = backlog.iterator().next();
            backlog.remove(first);
            postpone(first);
            freeSlots--;
            first.hasSlot = true;
            LockSupport.unpark(first.thread);
        }
    }

    private void sendBacklog() {
        try {
            do {
                sendBatch();
            } while (keepSlotForBatch());
        } catch (Throwable e) {
            passSlot();
            Threads.LOG.log(Level.ERROR, "cannot send a batch, so its calls are retried", e);
        }
    }

    private void sendBatch() {
        Batch batch = new Batch();
        List<Thread> callers = new ArrayList<>(batchMax);
        try {
            synchronized (this) {
                for (Iterator<Entry> queued = backlog.iterator(); queued.hasNext() && callers.size() < batchMax; ) {
                    Entry entry = queued.next();
                    postpone(entry);
                    batch.add(entry.call);
                    callers.add(entry.thread);
                    entry.batch = batch;
                    queued.remove();
                }
            }
            if (!callers.isEmpty()) {
                sender.accept(batch);
            }
        } finally {
            batch.hasEnded = true;
            callers.forEach(LockSupport::unpark);
        }
    }
}
