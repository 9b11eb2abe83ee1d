package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * Claims and runs the jobs of a queue. It survives outages and lost sessions, and stops by itself only if the cluster
 * refuses its requests or an enclosing hold is lost. Its threads are daemons, so a program that does nothing else calls
 * {@link #await}.
 */
public final class Worker implements AutoCloseable {
    private static final int DEFAULT_ATTEMPTS = 25;
    private static final int MAX_BATCH = 60;
    private static final long POLL_MILLIS = 20_000;
    /** Time after the grace period for a handler to give up and for its job to be returned. */
    private static final Duration GIVE_UP_TIMEOUT = Duration.ofSeconds(1);

    private final Context context;
    private final String queue;
    private final int concurrency;
    private final int attempts;
    private final long timeLimit;
    private final Duration grace;
    private final JobRunner runner;
    private final Task task;
    private final ExecutorService pool;
    /** The jobs that occupy a slot, and the monitor for waiting until one is free. */
    private final Set<Job> running = new HashSet<>();

    private final ThreadLocal<Boolean> isHandlerThread = ThreadLocal.withInitial(() -> false);
    private volatile Future<?> graceTimer;
    private Json policy;

    /** Processes jobs. */
    @FunctionalInterface
    public interface Handler {
        /**
         * Processes a job. Returning acknowledges it, and throwing fails it; see {@link JobFailedException}. The
         * thread is interrupted if the job is lost or a stopping worker's grace period ends. To give up, throw any
         * exception.
         */
        void handle(Job job) throws Exception;
    }

    /** The options of a worker. Not thread-safe. */
    public static final class Builder {
        private final Context context;
        private final String queue;
        private int concurrency = 1;
        private int attempts;
        private long timeLimit;
        private Duration grace = Duration.ofSeconds(30);
        private Consumer<Throwable> onError;

        Builder(Context context, String queue) {
            this.context = context;
            this.queue = queue;
            onError = error -> Threads.LOG.log(Level.WARNING, "error in a worker of queue \"" + queue + "\"", error);
        }

        /** Sets how many jobs run at a time, each in its own thread. The default is 1. */
        public Builder concurrency(int value) {
            concurrency = Arguments.positive("concurrency", value);
            return this;
        }

        /** Sets the attempts after which a job is dead-lettered. The default is the queue's policy, or else 25. */
        public Builder attempts(int value) {
            attempts = Arguments.positive("attempts", value);
            return this;
        }

        /** Sets how long an attempt may take. The default is the queue's policy, or else unlimited. */
        public Builder timeLimit(Duration value) {
            timeLimit = Clock.millis(Arguments.positiveMillis("timeLimit", value));
            return this;
        }

        /** Sets how long a stopping worker waits before it interrupts its handlers. The default is 30 s. */
        public Builder grace(Duration value) {
            grace = Duration.ofMillis(Arguments.millis("grace", value));
            return this;
        }

        /** Sets the receiver of errors, such as a handler's or a refused acknowledgement. The default logs them. */
        public Builder onError(Consumer<Throwable> value) {
            onError = Objects.requireNonNull(value, "onError");
            return this;
        }

        /** Starts the worker. */
        public Worker start(Handler handler) {
            return new Worker(this, Objects.requireNonNull(handler, "handler"));
        }
    }

    private Worker(Builder options, Handler handler) {
        context = options.context;
        queue = options.queue;
        concurrency = options.concurrency;
        attempts = options.attempts;
        timeLimit = options.timeLimit;
        grace = options.grace;
        pool = context.threads.pool("job", concurrency);
        task = new Task(context, "worker");
        runner = new JobRunner(task, handler, options.onError);
        task.start(
                this::work, new Shutdown.Loop(this::stop, TimeUnit.NANOSECONDS.convert(grace.plus(GIVE_UP_TIMEOUT))));
    }

    private void work() {
        try {
            task.supervise(this::pollUntilStopped);
        } finally {
            stop();
            drain();
        }
    }

    private void pollUntilStopped() {
        for (int free = awaitFreeSlots(); !task.isStopping(); free = awaitFreeSlots()) {
            try {
                poll(free);
            } catch (BatonException e) {
                if (task.isStopping()) {
                    return;
                }
                runner.report(e);
                if (e.isPermanent()) {
                    throw e;
                }
                task.pause();
            }
        }
    }

    private int awaitFreeSlots() {
        return Threads.uninterruptibly(() -> {
            synchronized (running) {
                while (running.size() >= concurrency && !task.isStopping()) {
                    running.wait();
                }
                return concurrency - running.size();
            }
        });
    }

    private void poll(int free) {
        if (policy == null) {
            // The first poll already needs the limit of attempts, or a job that crashes its worker would never die.
            Call get = context.transport.newCall("/v1/queue/get", Json.of("queue", queue));
            policy = context.transport.run(task.track(get)).object("policy");
        }
        Session session = Threads.uninterruptibly(() -> context.session(Clock.after(context.settings.timeout)));
        long poll = session.claims.beginPoll();
        try {
            claim(session, free);
        } finally {
            session.claims.endPoll(poll);
        }
    }

    private void claim(Session session, int free) {
        Json request = session.request()
                .with("queue", queue)
                .with("client_renews", true)
                .with("most", Math.min(free, MAX_BATCH))
                .with("wait_ms", POLL_MILLIS)
                .with("attempts", attempts())
                .with("value", context.settings.label());
        Call call = new Call("/v1/queue/next", request, Clock.NEVER).write().longPoll(Clock.millis(POLL_MILLIS));
        Json response;
        try {
            response = session.run(task.track(call));
        } catch (BatonException e) {
            if (session.loss() != null) {
                return;
            } else if (call.uncertain) {
                abandon(session, call, request);
            }
            throw e;
        }
        policy = response.object("policy");
        jobsOf(session, response).forEach(this::start);
    }

    /** Ends a poll whose outcome is unknown. Its claims would otherwise last as long as the session. */
    private void abandon(Session session, Call poll, Json request) {
        Call call = new Call(poll.path, request.with("abandon", true), Clock.NEVER);
        call.requestId = poll.requestId;
        jobsOf(session, session.run(call)).forEach(runner::giveBack);
    }

    private List<Job> jobsOf(Session session, Json response) {
        return response.list("jobs", Json.class).stream()
                .map(fields -> new Job(context, session, queue, fields))
                .toList();
    }

    private int attempts() {
        return attempts != 0 || policy.number("attempts") != 0 ? attempts : DEFAULT_ATTEMPTS;
    }

    private void start(Job job) {
        boolean admitted;
        synchronized (running) {
            admitted = !task.isStopping() && running.add(job);
        }
        if (!admitted) {
            runner.giveBack(job);
            return;
        }
        try {
            int maxAttempts = attempts();
            long limit = timeLimit != 0 ? timeLimit : Clock.millis(policy.number("time_limit_ms"));
            job.attach();
            pool.execute(() -> {
                try {
                    isHandlerThread.set(true);
                    runner.run(job, maxAttempts, limit);
                } finally {
                    vacate(job);
                }
            });
        } catch (Throwable e) {
            // The session returns a claim that no job accounts for.
            vacate(job);
            throw e;
        }
    }

    private void vacate(Job job) {
        job.detach();
        synchronized (running) {
            running.remove(job);
            running.notifyAll();
        }
    }

    private void drain() {
        pool.shutdown();
        Threads.uninterruptibly(() -> pool.awaitTermination(Clock.NEVER, TimeUnit.NANOSECONDS));
        graceTimer.cancel(false);
    }

    /** Begins a graceful stop, as {@link #close} does, and returns at once. */
    public void stop() {
        synchronized (running) {
            if (!task.isStopping()) {
                graceTimer = context.threads.schedule(TimeUnit.NANOSECONDS.convert(grace), this::interruptHandlers);
                task.stop();
                running.notifyAll();
            }
        }
    }

    private void interruptHandlers() {
        synchronized (running) {
            running.forEach(job -> job.dismiss(JobRunner.STOPPING));
        }
    }

    /**
     * Waits until the worker has stopped.
     *
     * @throws ExecutionException if it stopped because the cluster refused its requests, or an enclosing hold was lost
     */
    public void await() throws InterruptedException, ExecutionException {
        task.await();
    }

    /**
     * Stops claiming jobs and waits for the handlers. After the grace period it interrupts them, and each job whose
     * handler then throws returns to the queue without counting an attempt.
     */
    @Override
    public void close() {
        stop();
        if (!isHandlerThread.get()) {
            task.joinUnlessExiting();
        }
    }
}
