package baton;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/** The acknowledgements that wait for a worker's next claim, so that one commit does both. */
final class Outbox {
    /** The worker's monitor, on which its poller waits for a slot or an acknowledgement. */
    private final Object monitor;
    /** The jobs whose slots a claim may fill, although their attempts have yet to end. */
    private final Set<Job> vacating = new HashSet<>();

    private List<Entry> held = new ArrayList<>();
    private boolean open;

    /** An acknowledgement. {@code accepted} completes with false if it must be sent separately. */
    record Entry(Job job, CompletableFuture<Boolean> accepted) {}

    Outbox(Object monitor) {
        this.monitor = monitor;
    }

    /**
     * Waits until a claim has acknowledged the job. Returns false if the caller must acknowledge it separately.
     *
     * @throws BatonException if a stopping worker has given up on the claim
     */
    boolean acknowledge(Job job) {
        Entry entry = new Entry(job, new CompletableFuture<>());
        synchronized (monitor) {
            if (!open || held.size() == JobPoller.MAX_BATCH) {
                return false;
            }
            held.add(entry);
            monitor.notifyAll();
        }
        try {
            return entry.accepted.join();
        } catch (CompletionException e) {
            throw (BatonException) e.getCause();
        }
    }

    /** Removes the waiting acknowledgements. The caller must pass them to {@link #release} in the end. */
    List<Entry> take() {
        synchronized (monitor) {
            List<Entry> taken = held;
            taken.forEach(entry -> vacating.add(entry.job));
            held = new ArrayList<>();
            return taken;
        }
    }

    /** Has the undecided acknowledgements sent separately. */
    void release(List<Entry> entries) {
        for (Entry entry : entries) {
            if (entry.accepted.complete(false)) {
                forget(entry.job);
            }
        }
    }

    void forget(Job job) {
        synchronized (monitor) {
            vacating.remove(job);
        }
    }

    int vacatingSlots() {
        synchronized (monitor) {
            return vacating.size();
        }
    }

    boolean isEmpty() {
        synchronized (monitor) {
            return held.isEmpty();
        }
    }

    void open() {
        synchronized (monitor) {
            open = true;
        }
    }

    /** Holds nothing until {@link #open}, because the next claim may be far off. */
    void close() {
        synchronized (monitor) {
            open = false;
            release(held);
            held.clear();
        }
    }
}
