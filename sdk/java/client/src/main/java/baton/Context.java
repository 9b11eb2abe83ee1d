package baton;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** The state that all objects of one client share. */
final class Context {
    final Settings settings;
    final Threads threads;
    final Transport transport;
    final StateTracker states;
    final Shutdown shutdown = new Shutdown(this);
    final Warnings warnings = new Warnings();
    final CallOrder<JobQueue.Pushed> pushOrder = new CallOrder<>();
    /** Each returns an error while some background work is unhealthy. */
    final Set<Supplier<Optional<BatonException>>> healthChecks = ConcurrentHashMap.newKeySet();
    /** How long a background release waits for an acquisition that carries it. Tests change it. */
    volatile long linger = Clock.millis(1);

    private final ReentrantLock opening = new ReentrantLock();
    /** The sessions that the server may still have. */
    private final List<Session> unexpired = new CopyOnWriteArrayList<>();

    private volatile Session session;
    private boolean sessionsClosed;

    /** The two steps that end a watch. */
    record Stoppable(Runnable stop, Runnable join) {}

    Context(Settings settings) {
        this.settings = settings;
        threads = new Threads(new Supervisor(settings.ttl, this::abortSession));
        transport = new Transport(settings, threads);
        states = new StateTracker(threads);
        settings.hooks.forEach(hook -> states.subscribe(hook::onState));
    }

    private void abortSession() {
        if (session != null) {
            session.end(new LostException(LostException.Code.RENEWAL_FAILED, "a background task keeps failing"));
        }
    }

    /** Returns the current session once it is not suspended, or opens one if there is none or it has ended. */
    Session session(long deadline) throws InterruptedException {
        Session current = session;
        if (current != null && !current.awaitVerdict(deadline)) {
            throw transport.unavailable("");
        } else if (current != null && current.loss() == null) {
            return current;
        } else if (!opening.tryLock(Clock.until(deadline), TimeUnit.NANOSECONDS)) {
            throw transport.unavailable("");
        }
        try {
            if (session == null || session.loss() != null) {
                Call call = Session.openCall(TimeUnit.NANOSECONDS.toMillis(settings.ttl), settings.label(), deadline);
                checkSessionsOpen();
                adopt(Session.open(call, this));
            }
            return session;
        } finally {
            opening.unlock();
        }
    }

    private synchronized void adopt(Session opened) {
        if (sessionsClosed) {
            opened.close(Set.of());
        }
        checkSessionsOpen();
        unexpired.removeIf(earlier -> earlier.onServer.cause() != null);
        unexpired.add(opened);
        session = opened;
        states.follow(opened);
    }

    /** Returns the field {@code releases} of an acquisition; see {@link Releases#idsFor}. */
    List<Json> releasesFor(List<String> names, boolean mayWait, List<Consumer<Boolean>> taken) {
        List<Json> releases = new ArrayList<>();
        int room = Releases.CARRIED_MAX;
        for (Session each : unexpired) {
            List<Long> ids = each.releases.idsFor(names, mayWait, room, taken);
            if (!ids.isEmpty() && each.onServer.cause() == null) {
                releases.add(each.request().with("ids", ids));
                room -= ids.size();
            }
        }
        return releases;
    }

    /** Reads the clock, and returns the state. */
    SessionState state() {
        if (session != null) {
            session.loss();
        }
        return states.update();
    }

    OptionalLong sessionId() {
        Session current = session;
        return current != null && current.loss() == null ? OptionalLong.of(current.id) : OptionalLong.empty();
    }

    Health health(long deadline) {
        BatonException failure = null;
        try {
            if (session == null || session.loss() != null) {
                shutdown.admit();
                session(deadline);
            }
        } catch (BatonException e) {
            failure = e;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            failure = new UnavailableException("the health check was interrupted", "");
        }
        SessionState state = state();
        return switch (state) {
            case CONNECTED -> new Health(state, Clock.left(session.deadline()), checkBackgroundWork());
            case AT_RISK -> new Health(state, Clock.left(session.deadline()), Optional.of(transport.unavailable("")));
            case CLOSED -> new Health(state, Duration.ZERO, Optional.of(new ClosedException("the client is closed")));
            default ->
                new Health(state, Duration.ZERO, Optional.of(failure != null ? failure : transport.unavailable("")));
        };
    }

    private Optional<BatonException> checkBackgroundWork() {
        return healthChecks.stream().flatMap(check -> check.get().stream()).findFirst();
    }

    private synchronized void checkSessionsOpen() {
        if (sessionsClosed) {
            throw new ClosedException("the client is closed");
        }
    }

    /** Ends the session for good, as {@link Session#close} does. */
    void closeSession(Set<GrantState> inUse) {
        synchronized (this) {
            sessionsClosed = true;
            states.close();
        }
        if (session != null) {
            session.close(inUse);
        }
    }
}
