package baton;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/** Adapts a lock to {@link Lock}. The counts are stored by thread and name, so a view has no state of its own. */
final class ReentrantView implements Lock {
    private final Acquirable lock;
    private final ThreadLocal<Map<String, Entry>> owned;
    private final String identity;

    /** A hold, and how many times its thread has locked it. */
    record Entry(Hold hold, int count) {}

    ReentrantView(Acquirable lock, ThreadLocal<Map<String, Entry>> owned) {
        this.lock = lock;
        this.owned = owned;
        identity = Json.of("lock", lock.request.text("lock"))
                .with("also", lock.request.list("also", String.class))
                .with("read", lock.request.flag("read"))
                .toString();
    }

    @Override
    public void lock() {
        if (!reenter()) {
            enter(Threads.uninterruptibly(lock::acquire));
        }
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        } else if (!reenter()) {
            enter(lock.acquire());
        }
    }

    @Override
    public boolean tryLock() {
        return reenter() || lock.tryAcquire().map(this::enter).isPresent();
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        return reenter()
                || lock.tryAcquire(Duration.ofNanos(unit.toNanos(time)))
                        .map(this::enter)
                        .isPresent();
    }

    @Override
    public void unlock() {
        Entry entry = owned.get().remove(identity);
        if (entry == null) {
            throw new IllegalMonitorStateException("this thread does not hold " + this);
        } else if (entry.count() > 1) {
            owned.get().put(identity, new Entry(entry.hold(), entry.count() - 1));
        } else {
            entry.hold().close();
        }
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("Baton's locks have no conditions");
    }

    private Hold enter(Hold hold) {
        owned.get().put(identity, new Entry(hold, 1));
        return hold;
    }

    private boolean reenter() {
        Entry entry = owned.get().get(identity);
        if (entry != null) {
            entry.hold().check();
            Scope.checkCurrent(lock.context);
            owned.get().put(identity, new Entry(entry.hold(), entry.count() + 1));
        }
        return entry != null;
    }

    @Override
    public String toString() {
        return "lock \"" + lock.request.text("lock") + "\"";
    }
}
