package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Claims and runs the jobs of one or more queues. It survives outages and lost sessions, and retries if the cluster
 * refuses its requests. It stops by itself only if an enclosing hold is lost. While it runs, it keeps the JVM alive.
 */
public final class Worker implements AutoCloseable {
    private static final Duration DEFAULT_GRACE = Duration.ofSeconds(30);
    /** Kubernetes kills a pod 30 s after SIGTERM. */
    private static final Duration SIGNAL_GRACE = Duration.ofSeconds(25);
    /** Time after the grace period for a handler to give up and for its job to be returned. */
    private static final Duration GIVE_UP_TIMEOUT = Duration.ofSeconds(1);

    /** A worker tolerates this many hung handlers, or one for each slot if that is more. */
    private static final int MAX_HUNG = 32;

    private static final int MAX_NAMED_QUEUES = 10;

    final Task task;
    final int concurrency;
    final Deliveries deliveries;
    final Outbox outbox;
    final CompletableFuture<Void> stopping = new CompletableFuture<>();

    private final Context context;
    private final String description;
    private final Duration grace;
    /** Null if errors are only logged. */
    private final Consumer<Throwable> onError;

    private final JobPoller poller;
    private final ThreadPoolExecutor pool;
    /** The attempts that occupy a slot or are hung, and the monitor for waiting until a slot is free. */
    private final Set<Attempt> running = new HashSet<>();
    /** The running attempts that have given up their slot. */
    private final Set<Attempt> hung = new HashSet<>();
    /** Completes when too many hung handlers end the worker. */
    private final CompletableFuture<Void> dropsHung = new CompletableFuture<>();
    /** Completes once the handlers have had time to react to the end of the grace period. */
    private final CompletableFuture<Void> givenUp = new CompletableFuture<>();

    private final ThreadLocal<Boolean> isAttemptThread = ThreadLocal.withInitial(() -> false);
    private volatile Future<?> graceTimer;

    /** Processes jobs. */
    @FunctionalInterface
    public interface Handler {
        /**
         * Processes a job. Returning acknowledges it, and throwing fails it; see {@link JobFailedException} and
         * {@link JobPostponedException}. The thread is interrupted if the job is lost, reaches its time limit, or a
         * stopping worker's grace period ends. To give up, throw any exception.
         *
         * <p>The work must have finished when the method returns. Java drops the value of a lambda such as
         * {@code job -> sendAsync(job)}, so wait for a future, and consume a stream.
         */
        void handle(Job job) throws Exception;
    }

    /** Wraps the handlers of a worker. */
    @FunctionalInterface
    public interface Middleware {
        /** Processes a job by calling {@code next}. Returning or throwing decides the outcome, as for a handler. */
        void handle(Job job, Handler next) throws Exception;
    }

    /** The options of a worker. Not thread-safe. */
    public static final class Builder {
        private final Context context;
        private final Map<String, JobPoller.Route> routes = new LinkedHashMap<>();
        private final List<Middleware> middleware;
        private int concurrency = 1;
        private int attempts;
        private long timeLimit;
        private Duration grace;
        private boolean stopOnSignals;
        private Consumer<Throwable> onError;

        Builder(Context context) {
            this.context = context;
            middleware = new ArrayList<>(context.settings.handlerMiddleware);
        }

        /**
         * Adds a queue, of at most 4096, for the handler of {@link #start(Handler)}. The queues share the worker's
         * concurrency. Among those that have jobs, each gets claims in proportion to its weight.
         */
        public Builder queue(String name, int weight) {
            return route(name, weight, null);
        }

        /** Like {@link #queue(String, int)}, with a handler for this queue. */
        public Builder queue(String name, int weight, Handler handler) {
            return route(name, weight, Objects.requireNonNull(handler, "handler"));
        }

        private Builder route(String name, int weight, Handler handler) {
            if (routes.putIfAbsent(name, new JobPoller.Route(Arguments.positive("weight", weight), handler)) != null) {
                throw new InvalidException("queue \"" + name + "\" must be added to a worker only once");
            }
            return this;
        }

        /** Adds middleware, inside that of the client. The first one is the outermost. */
        public Builder middleware(Middleware value) {
            middleware.add(Objects.requireNonNull(value, "middleware"));
            return this;
        }

        /** Sets how many jobs run at a time, each in its own thread, apart from hung ones. The default is 1. */
        public Builder concurrency(int value) {
            concurrency = Arguments.positive("concurrency", value);
            return this;
        }

        /** Sets the attempts after which a job is dead-lettered. The default is the queue's policy. */
        public Builder attempts(int value) {
            attempts = Arguments.positive("attempts", value);
            return this;
        }

        /**
         * Sets how long an attempt may take. The default is the queue's policy, or else unlimited. At the limit, the
         * job fails and its handler is interrupted.
         *
         * <p>A handler that still runs 2 s after its time limit or the cancellation of its job is hung, and frees its
         * slot. With more than 32 hung handlers, or more than the concurrency if that is higher, the worker claims
         * nothing, and {@link Worker#await} or else {@link Client#health} reports a {@link BusyException}.
         */
        public Builder timeLimit(Duration value) {
            timeLimit = Clock.millis(Arguments.positiveMillis("timeLimit", value));
            return this;
        }

        /** Sets how long a stopping worker waits before it interrupts its handlers. The default is 30 s. */
        public Builder grace(Duration value) {
            grace = Duration.ofMillis(Arguments.millis("grace", value));
            return this;
        }

        /**
         * Stops the worker gracefully on SIGTERM and SIGINT, with a shutdown hook, and makes the default grace period
         * 25 s. The job of a handler that ignores the interrupt is returned 1 s later.
         */
        public Builder stopOnSignals() {
            stopOnSignals = true;
            return this;
        }

        /** Sets the receiver of errors, such as a handler's or a refused acknowledgement. The default logs them. */
        public Builder onError(Consumer<Throwable> value) {
            onError = Objects.requireNonNull(value, "onError");
            return this;
        }

        /** Starts the worker, with a handler for the queues that have none of their own. */
        public Worker start(Handler handler) {
            return new Worker(this, resolve(Objects.requireNonNull(handler, "handler")));
        }

        /** Starts a worker whose queues each have their own handler. */
        public Worker start() {
            return new Worker(this, resolve(null));
        }

        private Map<String, JobPoller.Route> resolve(Handler fallback) {
            if (routes.isEmpty()) {
                throw new InvalidException("a worker must have a queue: call queue(name, weight)");
            }
            Map<String, JobPoller.Route> resolved = new LinkedHashMap<>();
            routes.forEach((name, route) -> {
                Handler handler = route.handler() != null ? route.handler() : fallback;
                if (handler == null) {
                    throw new InvalidException("queue \"" + name + "\" has no handler: pass one to queue or start");
                }
                resolved.put(name, new JobPoller.Route(route.weight(), wrap(handler, 0)));
            });
            return resolved;
        }

        private Handler wrap(Handler handler, int from) {
            if (from == middleware.size()) {
                return handler;
            }
            Middleware outer = middleware.get(from);
            Handler next = wrap(handler, from + 1);
            return job -> outer.handle(job, next);
        }
    }

    private Worker(Builder options, Map<String, JobPoller.Route> routes) {
        context = options.context;
        description = "a worker of the queues "
                + routes.keySet().stream().limit(MAX_NAMED_QUEUES).toList();
        concurrency = options.concurrency;
        boolean hooked = options.stopOnSignals;
        grace = Objects.requireNonNullElse(options.grace, hooked ? SIGNAL_GRACE : DEFAULT_GRACE);
        onError = options.onError;
        pool = context.threads.pool("job", concurrency);
        task = new Task(context, "worker", description);
        deliveries = new Deliveries(context);
        outbox = new Outbox(running);
        poller = new JobPoller(this, context, routes, options.attempts, options.timeLimit);
        long patience = TimeUnit.NANOSECONDS.convert(grace.plus(GIVE_UP_TIMEOUT.multipliedBy(hooked ? 2 : 1)));
        task.start(hooked ? this::workUntilExit : this::work, new Shutdown.Loop(this::stop, patience));
    }

    private void work() {
        Supplier<Optional<BatonException>> healthCheck = this::hungError;
        context.healthChecks.add(healthCheck);
        try {
            task.supervise(poller::run);
        } finally {
            context.healthChecks.remove(healthCheck);
            stop();
            drain();
        }
    }

    /** Returns the error of a worker that has too many hung handlers. */
    Optional<BatonException> hungError() {
        synchronized (running) {
            return hung.size() <= Math.max(MAX_HUNG, concurrency)
                    ? Optional.empty()
                    : Optional.of(new BusyException(hung.size() + " handlers of " + this
                            + " are hung: they ignore a time limit or a cancellation;"
                            + " restart the process, and give their blocking calls a timeout"));
        }
    }

    void addHung(Attempt attempt) {
        synchronized (running) {
            if (running.contains(attempt)) {
                hung.add(attempt);
                resizePool();
                running.notifyAll();
            }
        }
        endIfHung();
    }

    /** Gives each slot and each hung handler a thread. Hold the monitor. */
    private void resizePool() {
        int size = (int) Math.min((long) concurrency + hung.size(), Integer.MAX_VALUE);
        // The core size must never exceed the maximum.
        pool.setMaximumPoolSize(Math.max(size, pool.getCorePoolSize()));
        pool.setCorePoolSize(size);
        pool.setMaximumPoolSize(size);
    }

    /** A background worker only stops claiming, because nobody would notice its end. */
    private void endIfHung() {
        Optional<BatonException> error = hungError();
        if (error.isPresent() && task.isAwaited() && !task.isStopping() && dropsHung.complete(null)) {
            task.fail(error.get());
            reportLogged(error.get());
            stop();
        }
    }

    private void workUntilExit() {
        Thread hook = new Thread(this::stopBeforeExit, "baton-worker-exit");
        Runtime.getRuntime().addShutdownHook(hook);
        try {
            work();
        } finally {
            try {
                Runtime.getRuntime().removeShutdownHook(hook);
            } catch (IllegalStateException e) {
                // The JVM is exiting, and has started the hook.
            }
        }
    }

    private void stopBeforeExit() {
        givenUp.thenRun(() -> attempts().forEach(attempt -> spawn(attempt::abandon)));
        close();
    }

    /** Waits for a free slot or an acknowledgement in the outbox. Returns false once the worker is stopping. */
    boolean awaitSlot() {
        return Threads.uninterruptibly(() -> {
            synchronized (running) {
                while (freeSlots() == 0 && outbox.isEmpty() && !task.isStopping()) {
                    running.wait();
                }
                return !task.isStopping();
            }
        });
    }

    /** A job that is claimed for a vacating slot waits in the pool until an earlier attempt has ended. */
    int freeSlots() {
        synchronized (running) {
            return Math.max(0, concurrency - running.size() + hung.size() + outbox.vacatingSlots());
        }
    }

    List<Attempt> attempts() {
        synchronized (running) {
            return List.copyOf(running);
        }
    }

    Attempt start(Job job, Handler handler) {
        Attempt attempt = new Attempt(this, job, handler);
        try {
            synchronized (running) {
                running.add(attempt);
            }
            job.attach();
            pool.execute(() -> {
                try {
                    isAttemptThread.set(true);
                    attempt.run();
                } finally {
                    vacate(attempt);
                }
            });
        } catch (Throwable e) {
            // The session returns a claim that no job accounts for.
            vacate(attempt);
            throw e;
        }
        return attempt;
    }

    /** Runs a step of an attempt whose own thread is in the handler. */
    void spawn(Runnable step) {
        Runnable marked = () -> {
            isAttemptThread.set(true);
            step.run();
        };
        context.threads.create("job-outcome", marked).start();
    }

    private void vacate(Attempt attempt) {
        attempt.job.detach();
        synchronized (running) {
            running.remove(attempt);
            if (hung.remove(attempt)) {
                resizePool();
            }
            outbox.forget(attempt.job);
            running.notifyAll();
        }
        attempt.settled.complete(null);
        attempt.ended.complete(null);
    }

    private void drain() {
        pool.shutdown();
        for (Attempt attempt : attempts()) {
            // A handler that has outlived its attempt may never return.
            CompletableFuture<?> dropped =
                    CompletableFuture.anyOf(givenUp, CompletableFuture.allOf(attempt.hung, dropsHung));
            CompletableFuture.anyOf(attempt.ended, CompletableFuture.allOf(attempt.settled, dropped))
                    .join();
            attempt.giveUp();
        }
        graceTimer.cancel(false);
    }

    /** Passes an error to the application's callback, or else logs it. */
    void report(Object subject, Throwable error) {
        if (onError == null) {
            Threads.LOG.log(Level.WARNING, "error in " + subject, error);
        }
        reportLogged(error);
    }

    /** Like {@link #report}, for an error that the caller has logged. */
    void reportLogged(Throwable error) {
        try {
            if (onError != null) {
                onError.accept(error);
            }
        } catch (RuntimeException | Error e) {
            Threads.LOG.log(Level.ERROR, "the error callback of a worker failed", e);
        }
    }

    /** Begins a graceful stop, as {@link #close} does, and returns at once. */
    public void stop() {
        synchronized (running) {
            if (!task.isStopping()) {
                graceTimer = context.threads.schedule(TimeUnit.NANOSECONDS.convert(grace), this::endGrace);
                task.stop();
                outbox.close();
                running.notifyAll();
            }
        }
        stopping.complete(null);
    }

    private void endGrace() {
        synchronized (running) {
            running.forEach(attempt -> attempt.job.state.dismiss(Attempt.STOPPING));
        }
        deliveries.limit();
        context.threads.schedule(GIVE_UP_TIMEOUT.toNanos(), () -> givenUp.complete(null));
    }

    /**
     * Waits until the worker has stopped. Meanwhile, a refusal of the cluster stops it instead of being retried.
     *
     * @throws ExecutionException if it stopped because the cluster refused its requests, an enclosing hold was lost,
     *     or too many handlers are hung
     */
    public void await() throws InterruptedException, ExecutionException {
        task.await(this::endIfHung);
    }

    /**
     * Stops claiming jobs and waits for the handlers. After the grace period it interrupts them, and each job whose
     * handler then throws returns to the queue without counting an attempt. A hung handler is
     * waited for only until 1 s after the grace period.
     */
    @Override
    public void close() {
        stop();
        if (!isAttemptThread.get()) {
            task.joinUnlessExiting();
        }
    }

    @Override
    public String toString() {
        return description;
    }
}
