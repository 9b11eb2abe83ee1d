package baton;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Claims the jobs of a worker. Only the worker's own thread uses it. */
final class JobPoller {
    private static final int DEFAULT_ATTEMPTS = 25;
    private static final int MAX_BATCH = 60;
    private static final long POLL_MILLIS = 20_000;

    private final Worker worker;
    private final Context context;
    private final Task task;
    private final String queue;
    private final Worker.Handler handler;
    private final int attempts;
    private final long timeLimit;
    /** Null until a response has had the queue's policy. */
    private Terms terms;

    /**
     * The settings under which a queue's jobs are claimed, from the worker's options and the last response.
     *
     * @param queue name of the queue
     * @param attempts limit of attempts, or 0 for that of the policy
     * @param policyAttempts limit of attempts in the policy, or 0
     * @param timeLimit in nanoseconds, or 0 for none
     * @param hasJobOptions whether the cluster has the capability job-options
     */
    record Terms(String queue, int attempts, int policyAttempts, long timeLimit, boolean hasJobOptions) {}

    JobPoller(Worker worker, Context context, String queue, Worker.Handler handler, int attempts, long timeLimit) {
        this.worker = worker;
        this.context = context;
        this.queue = queue;
        this.handler = handler;
        this.attempts = attempts;
        this.timeLimit = timeLimit;
        task = worker.task;
    }

    /** Polls until the worker is stopping, or until an error that a retry does not fix. */
    void run() {
        for (int free = worker.awaitFreeSlots(); !task.isStopping(); free = worker.awaitFreeSlots()) {
            try {
                for (Attempt attempt : poll(free)) {
                    if (attempt.job.isIsolated()) {
                        CompletableFuture.anyOf(attempt.settled, worker.stopping)
                                .join();
                    }
                }
            } catch (BatonException e) {
                recover(e);
            }
        }
    }

    private void recover(BatonException error) {
        if (terms != null && terms.hasJobOptions() && error.getMessage().contains("unknown field")) {
            // An older server has taken over the endpoint.
            terms = null;
        } else if (!task.isStopping()) {
            worker.report(worker, error);
            if (error.isPermanent()) {
                throw error;
            }
        }
        task.pause();
    }

    private List<Attempt> poll(int free) {
        // The first call claims nothing, because the other fields depend on its response.
        return terms == null ? claim(queue, 0, 0) : claim(queue, free, POLL_MILLIS);
    }

    /** Claims jobs, and starts an attempt for each. */
    private List<Attempt> claim(String name, int most, long waitMillis) {
        Session session = Threads.uninterruptibly(() -> context.session(Clock.after(context.settings.timeout)));
        Json request =
                request(session, name).with("most", Math.min(most, MAX_BATCH)).with("wait_ms", waitMillis);
        Call call = new Call("/v1/queue/next", request, Clock.NEVER).write().longPoll(Clock.millis(waitMillis));
        long poll = session.claims.beginPoll();
        try {
            Json response = session.run(task.track(call));
            terms = termsOf(name, response);
            return jobsOf(session, response).stream()
                    .map(job -> worker.start(job, handler))
                    .toList();
        } catch (BatonException e) {
            if (session.loss() != null) {
                return List.of();
            } else if (most > 0 && call.uncertain) {
                abandon(session, call, request);
            }
            throw e;
        } finally {
            session.claims.endPoll(poll);
        }
    }

    private Json request(Session session, String name) {
        Json request = session.request()
                .with("queue", name)
                .with("client_renews", true)
                .with("attempts", terms == null ? attempts : terms.attempts())
                .with("value", context.settings.label());
        if (terms != null && terms.hasJobOptions()) {
            request.with("enforce_time_limit", true)
                    .with("time_limit_ms", TimeUnit.NANOSECONDS.toMillis(timeLimit))
                    .with("isolate", true);
        }
        return request;
    }

    private Terms termsOf(String name, Json response) {
        Json policy = response.object("policy");
        int stored = (int) policy.number("attempts");
        return new Terms(
                name,
                attempts != 0 || stored != 0 ? attempts : DEFAULT_ATTEMPTS,
                stored,
                timeLimit != 0 ? timeLimit : Clock.millis(policy.number("time_limit_ms")),
                response.flag("has_job_options"));
    }

    /** Ends a poll whose outcome is unknown. Its claims would otherwise last as long as the session. */
    private void abandon(Session session, Call poll, Json request) {
        Call call = new Call(poll.path, request.with("abandon", true), Clock.NEVER);
        call.requestId = poll.requestId;
        jobsOf(session, session.run(call)).forEach(job -> new JobOutcome(worker, job).giveBack());
    }

    private List<Job> jobsOf(Session session, Json response) {
        return response.list("jobs", Json.class).stream()
                .map(fields -> new Job(context, session, terms, fields))
                .toList();
    }
}
