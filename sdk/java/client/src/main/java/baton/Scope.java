package baton;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;

/**
 * A node in the tree of nested work: a hold, a job, a shard, or the task of a candidate or worker. A loss spreads to
 * the scopes below it.
 *
 * <p>Only a callback encloses the work of other clients. A bare hold may be a mere handle, as in a test that revokes it
 * and then acquires the lock with a second client.
 */
final class Scope {
    /** Guards the links of all scopes, because a tree can span threads and clients. */
    private static final Object TREE = new Object();

    private static final ThreadLocal<Scope> INNERMOST = new ThreadLocal<>();

    /** Null for a task. */
    final GrantState grant;

    private final Context context;
    private final String name;
    private final Consumer<LostException> signal;
    private final Set<Scope> inner = new HashSet<>();
    private Scope outer;
    private boolean ended;
    private volatile boolean callback;
    private volatile LostException loss;
    /** The last loss whose signals are complete. */
    private volatile LostException signalled;
    /** Whether the loss of an enclosing scope has reached this one, which is final. */
    private volatile boolean orphaned;
    /** The last suspension that was undone. A slow thread may still report it. */
    private volatile LostException undone;

    /** Creates a scope outside the tree. {@code signal} must not block, and may be called more than once. */
    Scope(Context context, String name, GrantState grant, Consumer<LostException> signal) {
        this.context = context;
        this.name = name;
        this.grant = grant;
        this.signal = signal;
    }

    /** Returns the scopes that a new acquisition of the calling thread would depend on, innermost first. */
    static List<Scope> current(Context context) {
        return chain(INNERMOST.get(), context);
    }

    /** Throws if a scope that encloses the calling thread is lost. */
    static void checkCurrent(Context context) {
        LostException cause = firstLoss(current(context));
        if (cause != null) {
            throw cause;
        }
    }

    /** Returns the scopes that this one depends on, innermost first. */
    List<Scope> enclosing() {
        synchronized (TREE) {
            return ended ? List.of() : chain(outer, context);
        }
    }

    private static List<Scope> chain(Scope innermost, Context context) {
        List<Scope> found = new ArrayList<>();
        synchronized (TREE) {
            for (Scope scope = innermost; scope != null; scope = scope.outer) {
                if (!scope.ended && (scope.callback || scope.context == context)) {
                    found.add(scope);
                }
            }
        }
        return found;
    }

    private static LostException firstLoss(List<Scope> scopes) {
        Session read = null;
        for (Scope scope : scopes) {
            // Most bare holds have no deadline but their session's, and a thread may have thousands of them.
            if (scope.grant != null && (scope.callback || scope.grant.hasLimit() || scope.grant.session != read)) {
                read = scope.grant.session;
                scope.grant.readClock();
            }
            if (scope.loss != null) {
                return scope.loss.about(scope.name);
            }
        }
        return null;
    }

    /** Nests this scope in the calling thread's innermost one. */
    void attach() {
        synchronized (TREE) {
            Scope parent = INNERMOST.get();
            while (parent != null && parent.ended) {
                parent = parent.outer;
            }
            moveTo(parent);
        }
    }

    private void moveTo(Scope parent) {
        if (parent != null) {
            parent.inner.add(this);
        }
        outer = parent;
    }

    /** Makes this the calling thread's innermost scope. */
    void enter() {
        INNERMOST.set(this);
    }

    /** Keeps the holds that a task has left open from enclosing the next task of a pooled thread. */
    static void leaveAll() {
        INNERMOST.remove();
    }

    void markCallback() {
        callback = true;
    }

    /** Leaves the tree. Inner scopes that outlive this one keep depending on the outer ones. Idempotent. */
    void end() {
        synchronized (TREE) {
            for (Scope child : inner) {
                child.moveTo(outer);
            }
            inner.clear();
            if (outer != null) {
                outer.inner.remove(this);
            }
            ended = true;
        }
    }

    /** Reads the clocks of the enclosing scopes, and returns the cause of this scope's loss or null. */
    LostException loss() {
        LostException cause = loss != null ? loss : firstLoss(enclosing());
        if (cause != null) {
            lose(cause);
        }
        return loss;
    }

    /** Signals a loss to this scope and its dependents. If a call fails halfway, the next one completes it. */
    void lose(LostException cause) {
        if (signalled == null || signalled != loss) {
            Map<Scope, LostException> lost = markLost(cause);
            lost.forEach((scope, own) -> scope.signal.accept(own));
            lost.forEach((scope, own) -> scope.signalled = own);
        }
    }

    boolean isOrphaned() {
        return orphaned;
    }

    boolean hasUndone(LostException cause) {
        return cause == undone;
    }

    /** Undoes the suspension of this scope alone. Returns false if it has been lost in another way. */
    boolean undo(LostException suspension) {
        synchronized (TREE) {
            if (loss != suspension || orphaned) {
                return false;
            }
            undone = suspension;
            loss = null;
            return true;
        }
    }

    /** Precedes the signals, so that an interrupted thread finds all of its scopes lost. */
    private Map<Scope, LostException> markLost(LostException cause) {
        LostException inherited = cause.about(name);
        List<Scope> subtree = new ArrayList<>(List.of(this));
        Map<Scope, LostException> lost = new LinkedHashMap<>();
        Set<Scope> inLostCallback = new HashSet<>();
        synchronized (TREE) {
            for (int i = 0; i < subtree.size() && !hasUndone(cause); i++) {
                Scope scope = subtree.get(i);
                subtree.addAll(scope.inner);
                boolean enclosed = inLostCallback.contains(scope.outer);
                if (enclosed || scope.context == context) {
                    if (enclosed || scope.callback) {
                        inLostCallback.add(scope);
                    }
                    if (scope.loss == null) {
                        scope.loss = scope == this ? cause : inherited;
                    }
                    scope.orphaned |= scope != this;
                    lost.put(scope, scope.loss);
                }
            }
        }
        return lost;
    }
}
