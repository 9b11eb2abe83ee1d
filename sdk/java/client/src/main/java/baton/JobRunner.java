package baton;

import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** Runs a worker's handler for one job at a time, and reports the outcome to the server. */
final class JobRunner {
    /** The loss that a stopping worker signals after its grace period. */
    static final LostException STOPPING = new LostException(LostException.Code.CLAIM_ENDED, "the worker is stopping");

    private static final int MAX_REASON_LENGTH = 1000;

    private final Task task;
    private final Worker.Handler handler;
    private final Consumer<Throwable> onError;

    JobRunner(Task task, Worker.Handler handler, Consumer<Throwable> onError) {
        this.task = task;
        this.handler = handler;
        this.onError = onError;
    }

    /** Runs a job. An {@code attempts} of 0 selects the queue's policy, and a {@code timeLimit} of 0 means none. */
    void run(Job job, int attempts, long timeLimit) {
        Observation observation = job.observe();
        try {
            settle(job, attempts, handle(job, timeLimit), observation);
        } catch (Throwable e) {
            observation.end(Hook.Outcome.ERROR, e);
            throw e;
        }
    }

    private void settle(Job job, int attempts, Throwable failure, Observation observation) {
        job.end();
        LostException loss = job.knownLoss();
        if (loss == STOPPING && failure != null || task.isLost() && job.session.loss() == null) {
            giveBack(job);
            observation.end(task.isLost() ? Hook.Outcome.LOST : Hook.Outcome.CANCELLED, loss);
        } else if (loss != null && loss != STOPPING) {
            if (loss.code() == LostException.Code.TIME_LIMIT) {
                fail(job, attempts, loss);
            }
            report(loss.about(job));
            observation.end(Hook.Outcome.LOST, loss);
        } else if (failure != null) {
            fail(job, attempts, failure);
            report(failure);
            observation.end(Hook.Outcome.ERROR, failure);
        } else {
            BatonException refusal =
                    send(job, "/v1/queue/acknowledge", job.claim().with("results", job.results()));
            if (refusal != null
                    && !(refusal instanceof LostException && job.results().isEmpty())) {
                // A quota or a write guard can refuse the results. The job must not stay claimed.
                fail(job, attempts, refusal);
            }
            Hook.Outcome refused = refusal instanceof LostException ? Hook.Outcome.LOST : Hook.Outcome.ERROR;
            observation.end(refusal == null ? Hook.Outcome.OK : refused, refusal);
        }
    }

    private Throwable handle(Job job, long timeLimit) {
        Future<?> timer = timeLimit == 0 ? null : job.limitTo(timeLimit);
        try {
            task.enter();
            job.nest();
            job.beginWork();
            job.check();
            handler.handle(job);
            return null;
        } catch (Exception | Error e) {
            return e;
        } finally {
            job.endWork();
            if (timer != null) {
                timer.cancel(false);
            }
        }
    }

    /** Makes a job available again without counting an attempt. */
    void giveBack(Job job) {
        send(job, "/v1/queue/return", job.claim());
    }

    private void fail(Job job, int attempts, Throwable failure) {
        Json request = job.claim().with("attempts", attempts);
        String reason =
                failure instanceof JobFailedException ? String.valueOf(failure.getMessage()) : failure.toString();
        if (failure instanceof JobFailedException chosen) {
            request.with("retry_ms", chosen.retryMillis).with("attempts", chosen.retryMillis == null ? 1 : attempts);
        }
        // The round trip replaces unpaired surrogates, which the server would refuse.
        byte[] shortened = reason.substring(0, Math.min(reason.length(), MAX_REASON_LENGTH))
                .getBytes(StandardCharsets.UTF_8);
        send(job, "/v1/queue/fail", request.with("reason", new String(shortened, StandardCharsets.UTF_8)));
    }

    /** Retries an outcome for as long as the session lives. Returns the error, which it has reported, or null. */
    private BatonException send(Job job, String path, Json request) {
        try {
            job.session.run(new Call(path, request, Clock.NEVER).write());
            return null;
        } catch (BatonException e) {
            LostException loss = e instanceof LostException
                    ? new LostException(LostException.Code.CLAIM_ENDED, e.getMessage(), e.reason())
                    : job.session.loss();
            BatonException error = loss == null ? e : loss.about(job);
            report(error);
            return error;
        }
    }

    void report(Throwable error) {
        try {
            onError.accept(error);
        } catch (RuntimeException | Error e) {
            Threads.LOG.log(Level.ERROR, "the error callback of a worker failed", e);
        }
    }
}
