package baton;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** The ownerships of one shard worker in one session, and the calls that extend and end them. */
final class ShardSync {
    private static final int RELEASE_BATCH = 1000;

    private final Context context;
    private final Session session;
    private final String group;
    private final String worker;
    private final Queue<Release> unreleased = new ConcurrentLinkedQueue<>();
    /** Makes concurrent releases share a call. */
    private final Object releasing = new Object();
    /** Includes finished ownerships, which must not start again while the server lists them. */
    private Map<String, Shard> listed = Map.of();

    private int unfinished;
    private boolean leaving;
    /** Whether a sync has shown that the worker is no member, after which it is granted nothing. */
    private boolean left;

    private Call poll;
    private Future<?> timer;
    private long deadline;

    /** An ownership to end, and the error to report, which is empty for a handoff. */
    private record Release(Shard shard, String error) {
        Json message() {
            return Json.of("shard", shard.id()).with("fencing_token", shard.token());
        }
    }

    ShardSync(Context context, Session session, String group, String worker) {
        this.context = context;
        this.session = session;
        session.noteShardWorker();
        this.group = group;
        this.worker = worker;
    }

    /** Hands off every shard, including those that are granted later. */
    synchronized void leave() {
        leaving = true;
        listed.values().forEach(Shard::handOff);
        cancelPollIfDone();
    }

    private synchronized boolean isDone() {
        return leaving && unfinished == 0 && (left || session.state() == SessionState.SUSPENDED);
    }

    private synchronized void cancelPollIfDone() {
        if (poll != null && isDone()) {
            poll.cancel();
        }
    }

    /**
     * Syncs until the worker has left and released everything, or the session has ended. Passes each ownership once to
     * {@code onGrant}, which must not block and must see to a call of {@link #finish}.
     */
    void run(Consumer<Shard> onGrant) {
        String version = "0";
        try {
            while (session.loss() == null && !isDone()) {
                Period period = session.period();
                if (period.cause() != null) {
                    Threads.uninterruptibly(() -> session.awaitVerdict(Clock.after(Session.CLOCK_CHECK_INTERVAL)));
                    continue;
                }
                Call call = nextPoll(version);
                try {
                    Json response = session.run(call, period);
                    apply(response, call.sentAt + Clock.millis(response.number("safe_ms")), onGrant);
                    version = response.text("version");
                } catch (BatonException e) {
                    if (ShardWorker.isPermanent(e)) {
                        throw e;
                    } else if (!isDone()) {
                        pauseAfter(e);
                    }
                }
            }
        } finally {
            loseAll();
        }
    }

    private synchronized Call nextPoll(String version) {
        long ttl = context.settings.ttl;
        Json request = request().with("worker", worker).with("version", version);
        long wait = Math.min(ttl / 3, Clock.millis(Call.POLL_MILLIS));
        Json waiting = request.copy().with("wait_ms", TimeUnit.NANOSECONDS.toMillis(wait));
        poll = new Call("/v1/shards/sync", waiting, Clock.NEVER).longPoll(wait);
        // A retry does not wait, because the deadline is approaching.
        poll.retryWithoutWait(request);
        poll.hedging = new Call.Hedging(0, ttl / 5);
        cancelPollIfDone();
        return poll;
    }

    private Json request() {
        return session.request().with("group", group);
    }

    private synchronized void apply(Json response, long newDeadline, Consumer<Shard> onGrant) {
        if (!response.flag("unchanged")) {
            Map<String, Shard> gone = new HashMap<>(listed);
            listed = new HashMap<>(listed);
            for (Json each : response.list("shards", Json.class)) {
                String key = each.text("shard") + "/" + each.number("fencing_token");
                Shard shard = listed.computeIfAbsent(key, k -> new Shard(context, session, group, each, newDeadline));
                if (leaving || each.flag("release_requested")) {
                    shard.handOff();
                }
                if (gone.remove(key) == null) {
                    onGrant.accept(shard);
                    unfinished++;
                }
            }
            listed.keySet().removeAll(gone.keySet());
            LostException revoked = new LostException(LostException.Code.REVOKED, "the server has revoked it");
            gone.values().forEach(shard -> shard.hold.lose(revoked));
        }
        // Brings Clock.now up to date with any suspend.
        Clock.nowWithSuspend();
        listed.values().forEach(shard -> shard.extend(newDeadline));
        deadline = Math.max(deadline, newDeadline);
        left = !response.flag("is_member");
        watchClock();
    }

    /** Signals the losses on time, even while a sync is blocked. */
    private synchronized void watchClock() {
        if (timer != null) {
            timer.cancel(false);
        }
        long now = Clock.nowWithSuspend();
        if (now < deadline) {
            timer = context.threads.schedule(Math.min(deadline - now, Session.CLOCK_CHECK_INTERVAL), this::watchClock);
        } else {
            listed.values().forEach(shard -> shard.expire(now));
        }
    }

    private synchronized void loseAll() {
        LostException cause = session.loss();
        if (cause == null) {
            cause = new LostException(LostException.Code.RENEWAL_FAILED, "the ownership cannot be extended");
        }
        for (Shard shard : listed.values()) {
            shard.hold.lose(cause);
        }
        deadline = 0;
    }

    synchronized void awaitReleases() throws InterruptedException {
        while (unfinished > 0) {
            wait();
        }
    }

    /** Ends an ownership whose handler has returned. */
    void finish(Shard shard, String error) {
        context.threads.supervised(shard.hold::discard).run();
        release(shard, error);
        synchronized (this) {
            unfinished--;
            notifyAll();
            cancelPollIfDone();
        }
    }

    /** Ends an ownership on the server, once. Waits for the cluster until the session is suspended or lost. */
    void release(Shard shard, String error) {
        if (shard.released.compareAndSet(false, true)) {
            context.threads
                    .supervised(() -> sendRelease(new Release(shard, Arguments.description(error))))
                    .run();
        }
    }

    private void sendRelease(Release release) {
        unreleased.add(release);
        synchronized (releasing) {
            List<Release> batch = unreleased.stream()
                    .filter(other -> other.error().equals(release.error()))
                    .limit(RELEASE_BATCH)
                    .toList();
            List<Json> shards = batch.stream().map(Release::message).toList();
            String error = release.error().isEmpty() ? null : release.error();
            if (!batch.isEmpty()) {
                try {
                    session.run(releaseCall(shards, error), release.shard().hold.period);
                } catch (BatonException e) {
                    // An outage is not the worker's failure, and must not make the server delay the shards.
                    session.cleanUp(releaseCall(shards, e.isRefusal() ? error : null));
                }
            }
            batch.forEach(unreleased::remove);
        }
    }

    private Call releaseCall(List<Json> shards, String error) {
        return new Call("/v1/shards/release", request().with("shards", shards).with("error", error), Clock.NEVER);
    }

    private void pauseAfter(BatonException error) {
        if (session.isLive()) {
            String what = "cannot sync the shards of group \"" + group + "\", retrying: ";
            Threads.LOG.log(Level.WARNING, what + error.getMessage());
            session.awaitEnd(Clock.after(context.settings.ttl / 20));
        }
    }
}
