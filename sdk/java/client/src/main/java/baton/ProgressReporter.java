package baton;

import java.lang.System.Logger.Level;
import java.util.concurrent.TimeUnit;

/** Writes the latest progress of a job in the background, at most once a second. */
final class ProgressReporter {
    private static final long INTERVAL = Clock.millis(1000);

    private final Job job;
    private Json pending;
    private boolean sending;
    private boolean stopped;

    ProgressReporter(Job job) {
        this.job = job;
    }

    synchronized void report(int percent, String message) {
        pending = Json.of("percent", Math.max(0, Math.min(100, percent)))
                .with("message", Arguments.description(message == null ? "" : message));
        if (!sending && !stopped) {
            job.state.context.threads.create("job-progress", this::sendAll).start();
            sending = true;
        }
    }

    synchronized void stop() {
        stopped = true;
        notifyAll();
    }

    private void sendAll() {
        Json progress = next(null, 0);
        while (progress != null) {
            boolean decided = send(progress);
            progress = next(decided ? null : progress, Clock.after(INTERVAL));
        }
    }

    /** Returns false if the value should be sent again. */
    private boolean send(Json progress) {
        try {
            // Without a request ID, because a repeated write is harmless.
            job.state.context.transport.run(job.state.context.transport.newCall(
                    "/v1/queue/progress", job.claim().with("progress", progress)));
            return true;
        } catch (BatonException e) {
            Threads.LOG.log(Level.DEBUG, "cannot report the progress of " + job + ": " + e.getMessage());
            return !(e instanceof UnavailableException);
        }
    }

    /** Waits until {@code due}, and takes the value to send. After null, the sender must exit. */
    private synchronized Json next(Json undelivered, long due) {
        Threads.uninterruptibly(() -> {
            while (!stopped && Clock.until(due) > 0) {
                TimeUnit.NANOSECONDS.timedWait(this, Clock.until(due));
            }
            return null;
        });
        Json latest = pending != null ? pending : undelivered;
        pending = null;
        sending = !stopped && latest != null;
        return sending ? latest : null;
    }
}
