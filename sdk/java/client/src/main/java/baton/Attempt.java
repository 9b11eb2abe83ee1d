package baton;

import java.lang.System.Logger.Level;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Supplier;

/**
 * One attempt at a job. It occupies a slot of its worker until the outcome is delivered and the
 * handler has ended, or until the handler is hung.
 */
final class Attempt {
    /** The loss that a stopping worker signals after its grace period. */
    static final LostException STOPPING = new LostException(LostException.Code.CLAIM_ENDED, "the worker is stopping");

    /** Timeout of the check for an extended time limit, and the least time left that counts as an extension. */
    private static final long EXTENSION_TIMEOUT = Clock.millis(1000);

    /** Time that a handler has to return after its time limit or the cancellation of its job. Tests shorten it. */
    private static volatile long hungAfter = Clock.millis(2000);

    final Job job;
    /** Completes when the outcome has been reported. A handler that is past its time limit may still run. */
    final CompletableFuture<Void> settled = new CompletableFuture<>();
    /** Completes when the handler is hung, and has given up its slot. */
    final CompletableFuture<Void> hung = new CompletableFuture<>();
    /** Completes when the handler has ended too. */
    final CompletableFuture<Void> ended = new CompletableFuture<>();

    private final Worker worker;
    private final Context context;
    private final Worker.Handler handler;
    private final JobOutcome outcome;
    private volatile Observation observation = Observation.NONE;
    private volatile Thread handlerThread;
    private Future<?> limitTimer;
    private final CompletableFuture<Void> suspectStarted = new CompletableFuture<>();
    /** The time of the claim, or of a suspect's start. */
    private volatile long started = Clock.now();

    Attempt(Worker worker, Job job, Worker.Handler handler) {
        this.worker = worker;
        this.job = job;
        this.handler = handler;
        context = job.state.context;
        outcome = new JobOutcome(worker, job);
        job.revoked.thenRun(() -> context.threads.schedule(hungAfter, this::checkForHang));
    }

    /** Runs the job in the calling thread. */
    void run() {
        try {
            observation = job.observe();
            boolean admitted = admit();
            Throwable failure = admitted ? handle() : null;
            job.conclude();
            settle(() -> admitted ? conclude(failure) : outcome.giveBack());
        } catch (Throwable e) {
            settle(() -> new JobOutcome.Result(Hook.Outcome.ERROR, e));
            throw e;
        } finally {
            settled.join();
        }
    }

    /** Frees the slot of a handler that ignores its time limit or the cancellation of its job. */
    private void checkForHang() {
        if (handlerThread != null) {
            worker.spawn(() -> {
                Threads.LOG.log(
                        Level.WARNING,
                        "the handler of " + job + " is hung, and no longer counts towards the concurrency");
                worker.addHung(this);
                hung.complete(null);
                settle(() -> conclude(job.state.knownLoss()));
            });
        }
    }

    /** Stops {@link Client#close} from waiting for a handler whose outcome no longer counts. */
    void giveUp() {
        Thread thread = handlerThread;
        if (thread != null && job.revoked.isDone()) {
            context.threads.forget(thread);
            job.state.giveUpWork();
        }
    }

    /** Waits until the handler may start. Returns false if the job must be returned instead. */
    private boolean admit() {
        if (!job.isIsolated()) {
            return mayStart();
        }
        CompletableFuture<Object> aborted = CompletableFuture.anyOf(worker.stopping, job.whenLost());
        try {
            for (Attempt other : oldestFirst()) {
                boolean exclusive = job.isExclusive() || other.job.isExclusive();
                long deadline = exclusive ? Clock.NEVER : job.isolationEnd(other.started);
                if (other != this && !other.settlesBy(deadline, aborted)) {
                    break;
                }
            }
            return mayStart() && startSuspect(aborted) && mayStart();
        } finally {
            // Detaches the future from the worker's, which lives much longer.
            aborted.cancel(false);
        }
    }

    /** Waits until a suspect has ended, or has started and a job of its worker has run for the isolation time. */
    void waitOutIsolation() {
        CompletableFuture.anyOf(suspectStarted, settled, worker.stopping).join();
        List<Attempt> running = oldestFirst();
        if (!running.isEmpty()) {
            settlesBy(job.isolationEnd(running.get(0).started), worker.stopping);
        }
    }

    /** Returns the attempts without an outcome. An exclusive one comes first, because it has started alone. */
    private List<Attempt> oldestFirst() {
        return worker.attempts().stream()
                .filter(each -> !each.settled.isDone())
                .sorted(Comparator.comparingLong(each -> each.started))
                .toList();
    }

    private boolean settlesBy(long deadline, CompletableFuture<?> aborted) {
        CompletableFuture<Void> due = new CompletableFuture<>();
        Future<?> timer = context.threads.schedule(Clock.until(deadline), () -> due.complete(null));
        CompletableFuture.anyOf(settled, aborted, due).join();
        timer.cancel(false);
        return settled.isDone();
    }

    private boolean mayStart() {
        return !worker.task.isStopping() && job.isHeld();
    }

    private boolean startSuspect(CompletableFuture<Object> aborted) {
        Threads.LOG.log(Level.INFO, job + " is suspected of crashing its workers");
        Call call = new Call("/v1/queue/start", job.claim(), Clock.NEVER);
        aborted.thenRun(call::cancel);
        try {
            context.transport.run(call);
            started = Clock.now();
            suspectStarted.complete(null);
            return true;
        } catch (LostException e) {
            job.state.lose(e);
        } catch (BatonException e) {
            if (!call.isCancelled()) {
                worker.report(job, e);
            }
        }
        return false;
    }

    private Throwable handle() {
        handlerThread = Thread.currentThread();
        try {
            if (job.timeLimit() != 0) {
                limitTo(job.timeLimit());
            }
            worker.task.enter();
            job.state.nest();
            job.state.beginWork();
            job.check();
            handler.handle(job);
            return null;
        } catch (Throwable e) {
            return e;
        } finally {
            job.state.endWork();
            cancelLimit();
        }
    }

    private synchronized void limitTo(long nanos) {
        if (handlerThread != null) {
            job.expireIn(nanos, EXTENSION_TIMEOUT);
            limitTimer = context.threads.schedule(nanos, () -> worker.spawn(this::enforceLimit));
        }
    }

    private synchronized void cancelLimit() {
        handlerThread = null;
        if (limitTimer != null) {
            limitTimer.cancel(false);
        }
    }

    private void enforceLimit() {
        if (!extend()) {
            settle(this::timeOut);
        }
    }

    /** Adopts a time limit that an operator has extended. Returns whether there is one. */
    private boolean extend() {
        if (job.state.scope.loss() != null) {
            return false;
        }
        long asked = Clock.now();
        Json info;
        try {
            Json request = Json.of("queue", job.queue()).with("id", job.id());
            info = context.transport.run(new Call("/v1/queue/job", request, asked + EXTENSION_TIMEOUT));
        } catch (BatonException e) {
            return false;
        }
        long left = Clock.millis(info.number("time_left_ms"));
        if (info.object("job").number("fencing_token") != job.token() || left <= EXTENSION_TIMEOUT) {
            return false;
        }
        limitTo(Clock.until(asked + left));
        return job.state.scope.loss() == null;
    }

    private JobOutcome.Result timeOut() {
        LostException overdue = job.overdue().about(job);
        Thread thread = handlerThread;
        if (thread != null) {
            overdue.setStackTrace(thread.getStackTrace());
        }
        job.state.exceedLimit();
        Threads.LOG.log(Level.WARNING, overdue.getMessage(), overdue);
        return outcome.timeOut(overdue);
    }

    private JobOutcome.Result conclude(Throwable failure) {
        LostException loss = job.state.knownLoss();
        if (worker.task.isLost()) {
            // The server fences an acknowledgement against the claim, but not against the worker's enclosing holds.
            return outcome.giveBack();
        } else if (loss != null && loss.code() == LostException.Code.TIME_LIMIT) {
            return timeOut();
        } else if (failure == null) {
            return outcome.acknowledge();
        } else if (failure instanceof JobPostponedException postponed && (loss == null || loss == STOPPING)) {
            return outcome.postpone(postponed.delayMillis);
        }
        return loss == null ? outcome.fail(failure) : outcome.giveBack();
    }

    /** Returns the job under its running handler, which is safe only because the JVM is about to exit. */
    void abandon() {
        settle(() -> {
            Threads.LOG.log(Level.WARNING, "returning " + job + ": its handler has not stopped after the grace period");
            return outcome.giveBack();
        });
    }

    /** Reports the outcome, unless another thread has begun to. */
    private void settle(Supplier<JobOutcome.Result> report) {
        if (job.settling.compareAndSet(false, true)) {
            try {
                JobOutcome.Result result = report.get();
                observation.end(result.outcome(), result.error());
            } catch (Throwable e) {
                observation.end(Hook.Outcome.ERROR, e);
                throw e;
            } finally {
                settled.complete(null);
            }
        }
    }
}
