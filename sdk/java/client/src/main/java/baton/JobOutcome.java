package baton;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.System.Logger.Level;

/** The calls that end an attempt. Each tells the server and then the application. */
final class JobOutcome {
    /** The server stores less. This limit only keeps the request small. */
    private static final int MAX_TRACE_LENGTH = 16_000;

    private final Worker worker;
    private final Job job;

    /** The outcome for the hooks. {@code error} may be null. */
    record Result(Hook.Outcome outcome, Throwable error) {}

    JobOutcome(Worker worker, Job job) {
        this.worker = worker;
        this.job = job;
    }

    Result acknowledge() {
        try {
            // The server can refuse effects, which would fail the other acknowledgements of the same call.
            if (job.effects.isEmpty() && job.state.knownLoss() == null && worker.outbox.acknowledge(job)) {
                return new Result(Hook.Outcome.OK, null);
            }
        } catch (BatonException e) {
            return refused(e, false);
        }
        BatonException error = send("/v1/queue/acknowledge", job.effects.addTo(job.claim()));
        if (error == null) {
            return new Result(Hook.Outcome.OK, null);
        }
        // A write guard refuses the results with the same error as a lost claim.
        return refused(error, job.effects.hasWrites());
    }

    Result postpone(long delayMillis) {
        BatonException error = send("/v1/queue/return", job.claim().with("delay_ms", delayMillis));
        return error == null ? new Result(Hook.Outcome.CANCELLED, null) : refused(error, false);
    }

    /** Fails the job if its claim may have survived the refusal of an outcome, so that it is retried. */
    private Result refused(BatonException error, boolean hasWrites) {
        if (error.isRefusal() && (hasWrites || !(error instanceof LostException))) {
            BatonException second = send("/v1/queue/fail", failure(error));
            if (second != null) {
                Threads.LOG.log(Level.INFO, "cannot fail " + job + ": " + second.getMessage());
            }
        }
        return new Result(error instanceof LostException ? Hook.Outcome.LOST : Hook.Outcome.ERROR, report(error));
    }

    Result fail(Throwable cause) {
        BatonException error = send("/v1/queue/fail", failure(cause));
        worker.report(job, cause);
        if (error != null) {
            refused(error, false);
        }
        return new Result(Hook.Outcome.ERROR, cause);
    }

    Result timeOut(LostException overdue) {
        BatonException error = send(
                "/v1/queue/fail", failure(overdue).with("reason", job.overdue().getMessage()));
        worker.reportLogged(overdue);
        if (!(error instanceof LostException)) {
            report(error);
        }
        return new Result(Hook.Outcome.LOST, overdue);
    }

    /** Makes the job available again without counting an attempt. */
    Result giveBack() {
        BatonException error = send("/v1/queue/return", job.claim());
        LostException loss = ownLoss();
        if (loss != null && !(error instanceof LostException)) {
            report(loss);
        }
        report(error);
        return new Result(
                loss != null || worker.task.isLost() ? Hook.Outcome.LOST : Hook.Outcome.CANCELLED,
                job.state.knownLoss());
    }

    /** Returns the loss of the claim itself, as opposed to a signal that the worker has passed on. */
    private LostException ownLoss() {
        LostException loss = job.state.knownLoss();
        return loss == Attempt.STOPPING || worker.task.isLost() ? null : loss;
    }

    private Json failure(Throwable cause) {
        Json request = job.claim().with("reason", Threads.describe(cause)).with("attempts", job.attemptLimit());
        if (cause instanceof JobFailedException chosen) {
            request.with("reason", Arguments.description(String.valueOf(chosen.getMessage())));
            request.with("retry_ms", chosen.retryMillis).with("attempts", chosen.permanent ? 1 : null);
        }
        return request.with("stack_trace", stackTrace(cause));
    }

    private static String stackTrace(Throwable cause) {
        StringWriter out = new StringWriter();
        try {
            cause.printStackTrace(new PrintWriter(out));
        } catch (Throwable e) {
            out.append("cannot print the stack trace: ").append(Threads.describe(e));
        }
        StringBuffer trace = out.getBuffer();
        if (trace.length() > MAX_TRACE_LENGTH) {
            trace.replace(MAX_TRACE_LENGTH / 2, trace.length() - MAX_TRACE_LENGTH / 2, "\n...\n");
        }
        return Arguments.wellFormed(trace.toString());
    }

    /** Returns the error, or null if the server has accepted the call. */
    private BatonException send(String path, Json request) {
        try {
            worker.deliveries.run(new Call(path, request, Clock.NEVER).write());
            return null;
        } catch (BatonException e) {
            return e;
        }
    }

    /** Passes an error, unless it is null, to the application. Returns the error as the application has seen it. */
    private BatonException report(BatonException error) {
        if (!(error instanceof LostException)) {
            if (error != null) {
                worker.report(job, error);
            }
            return error;
        }
        LostException loss = ownLoss();
        if (loss == null) {
            loss = new LostException(LostException.Code.CLAIM_ENDED, error.getMessage(), error.reason());
        }
        LostException named = loss.about(job);
        Threads.LOG.log(Level.INFO, named.getMessage());
        worker.reportLogged(named);
        return named;
    }
}
