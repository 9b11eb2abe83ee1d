package baton;

import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** Claims the jobs of a worker. Only the worker's own thread uses it. */
final class JobPoller {
    static final int MAX_BATCH = 60;

    private static final long MISS_PAUSE = Clock.millis(25);
    private static final int MAX_MISSES = 8;

    private final Worker worker;
    private final Context context;
    private final Task task;
    private final Map<String, Route> routes;
    private final int attempts;
    private final long timeLimit;
    /** Number of consecutive selections whose jobs other workers have claimed first. */
    private int misses;
    /** The session of the latest claim, or null if the next claim must not carry acknowledgements. */
    private Session lastSession;
    /** Whether the latest claim got as many jobs as it asked for, so that the next one probably need not wait. */
    private boolean hasBacklog;

    /** One queue of a worker. */
    record Route(int weight, Worker.Handler handler) {}

    JobPoller(Worker worker, Context context, Map<String, Route> routes, int attempts, long timeLimit) {
        this.worker = worker;
        this.context = context;
        this.routes = routes;
        this.attempts = attempts;
        this.timeLimit = timeLimit;
        task = worker.task;
    }

    /** Polls until the worker is stopping, or until an error that is not an outage. */
    void run() {
        try {
            while (worker.awaitSlot()) {
                worker.hungError().ifPresentOrElse(this::pause, this::step);
            }
        } finally {
            worker.outbox.close();
        }
    }

    /** Claims nothing while too many handlers are hung. */
    private void pause(BatonException hung) {
        stopCombining();
        if (!task.isAwaited()) {
            worker.report(worker, hung);
        }
        task.retries.fail(hung);
        task.pause(task.retries.delay());
        task.retries.recover();
    }

    private void step() {
        try {
            for (Attempt attempt : poll()) {
                if (attempt.job.isIsolated()) {
                    attempt.waitOutIsolation();
                }
            }
        } catch (BatonException e) {
            recover(e);
        }
    }

    private void recover(BatonException error) {
        stopCombining();
        if (!task.isStopping()) {
            if (error.isPermanent()) {
                worker.reportLogged(error);
                throw error;
            }
            worker.report(worker, error);
        }
        task.pause();
    }

    private List<Attempt> poll() {
        if (routes.size() > 1) {
            return pollSeveral(worker.freeSlots());
        }
        String name = routes.keySet().iterator().next();
        if (lastSession != null && lastSession.isLive()) {
            if (!worker.outbox.isEmpty()) {
                return acknowledgeAndClaim(lastSession, name);
            } else if (hasBacklog) {
                return claim(lastSession, name, worker.freeSlots(), 0);
            }
        }
        stopCombining();
        int free = worker.freeSlots();
        return free == 0 ? List.of() : claim(name, free, pollMillis());
    }

    /** A retry does not wait for a job, so that the health check recovers with the cluster's response. */
    private long pollMillis() {
        return task.retries.isFailing() ? 0 : Call.POLL_MILLIS;
    }

    private void stopCombining() {
        lastSession = null;
        worker.outbox.close();
    }

    /**
     * Acknowledges the jobs in the outbox and claims new ones, without waiting. If the call fails without effect, the
     * acknowledgements and the next claim are sent separately, and each reports its own error.
     */
    private List<Attempt> acknowledgeAndClaim(Session session, String name) {
        List<Outbox.Entry> done = worker.outbox.take();
        long poll = 0;
        try {
            poll = session.claims.beginPoll();
            int most = Math.min(worker.freeSlots(), MAX_BATCH);
            List<Json> claims = done.stream()
                    .map(entry -> entry.job().claim().without("queue"))
                    .toList();
            Json request = request(session, name).with("most", most).with("acknowledge", claims);
            Call call = nextCall(request, 0);
            call.onBreak = cause -> {
                if (!call.isUncertain()) {
                    call.cancel();
                }
            };
            // A stop does not cancel the call, because only its response says what it has acknowledged and claimed.
            Json response = worker.deliveries.run(call);
            List<String> lost = response.list("lost", String.class);
            // The new jobs are queued first, so that each woken thread finds its next job.
            List<Attempt> started = start(session, name, most, response);
            for (Outbox.Entry entry : done) {
                if (!lost.contains(entry.job().id())) {
                    entry.accepted().complete(true);
                }
            }
            return started;
        } catch (BatonException e) {
            stopCombining();
            if (e instanceof OutcomeUnknownException) {
                done.forEach(entry -> entry.accepted().completeExceptionally(e));
            }
            return List.of();
        } finally {
            worker.outbox.release(done);
            session.claims.endPoll(poll);
        }
    }

    private List<Attempt> pollSeveral(int free) {
        // The pause keeps a series of lost races from becoming a busy loop.
        task.pause(Math.max(0, misses - 1) * MISS_PAUSE);
        String name = select().text("queue");
        if (!routes.containsKey(name)) {
            return List.of();
        }
        // One selection must not fill all slots. The cap is the same for every queue, because selection is weighted.
        List<Attempt> started = claim(name, Math.min(free, (worker.concurrency - 1) / 4 + 1), 0);
        misses = started.isEmpty() ? Math.min(misses + 1, MAX_MISSES) : 0;
        return started;
    }

    /** Waits until one of the queues has a job. */
    private Json select() {
        List<Json> queues = routes.entrySet().stream()
                .map(route -> Json.of("queue", route.getKey())
                        .with("weight", route.getValue().weight()))
                .toList();
        long wait = pollMillis();
        Call call = new Call("/v1/queue/select", Json.of("queues", queues).with("wait_ms", wait), Clock.NEVER);
        Json selected = context.transport.run(task.track(call.longPoll(Clock.millis(wait))));
        task.retries.recover();
        return selected;
    }

    /** Claims jobs, and starts an attempt for each. */
    private List<Attempt> claim(String name, int most, long waitMillis) {
        Session session = Threads.uninterruptibly(() -> context.session(Clock.after(context.settings.timeout)));
        return claim(session, name, most, waitMillis);
    }

    private List<Attempt> claim(Session session, String name, int most, long waitMillis) {
        Json request =
                request(session, name).with("most", Math.min(most, MAX_BATCH)).with("wait_ms", waitMillis);
        Call call = nextCall(request, waitMillis);
        long poll = session.claims.beginPoll();
        try {
            return start(session, name, Math.min(most, MAX_BATCH), session.run(task.track(call)));
        } catch (BatonException e) {
            if (session.loss() != null) {
                return List.of();
            } else if (most > 0 && call.isUncertain()) {
                abandon(session, call, request);
            }
            throw e;
        } finally {
            session.claims.endPoll(poll);
        }
    }

    private Call nextCall(Json request, long waitMillis) {
        Call call = new Call("/v1/queue/next", request, Clock.NEVER).write().longPoll(Clock.millis(waitMillis));
        call.refresh = worker.outbox::close;
        return call;
    }

    private List<Attempt> start(Session session, String name, int most, Json response) {
        task.retries.recover();
        List<Job> jobs = jobsOf(session, name, response);
        hasBacklog = most > 0 && jobs.size() == most;
        if (routes.size() > 1 || jobs.stream().anyMatch(Job::isIsolated)) {
            stopCombining();
        } else {
            lastSession = session;
            worker.outbox.open();
        }
        return jobs.stream()
                .map(job -> worker.start(job, routes.get(name).handler()))
                .toList();
    }

    private Json request(Session session, String name) {
        return session.request()
                .with("queue", name)
                .with("client_renews", true)
                .with("attempts", attempts)
                .with("value", context.settings.label())
                .with("enforce_time_limit", true)
                .with("time_limit_ms", TimeUnit.NANOSECONDS.toMillis(timeLimit))
                .with("isolate", true);
    }

    /** Ends a poll whose outcome is unknown. Its claims would otherwise last as long as the session. */
    private void abandon(Session session, Call poll, Json request) {
        Call call = new Call(poll.path, request.with("abandon", true), Clock.NEVER);
        call.requestId = poll.requestId;
        jobsOf(session, request.text("queue"), session.run(call, session.period()))
                .forEach(job -> new JobOutcome(worker, job).giveBack());
    }

    private List<Job> jobsOf(Session session, String name, Json response) {
        return response.list("jobs", Json.class).stream()
                .map(fields -> new Job(context, session, name, attempts != 0, fields))
                .toList();
    }
}
