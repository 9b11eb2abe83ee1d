package baton;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/**
 * The handle of something that the client's session holds, and can lose: a {@link Hold} or a {@link Job}. The handle
 * that a callback or handler gets ends with that call.
 */
public abstract sealed class Grant permits Hold, Job {
    Grant() {}

    abstract GrantState state();

    /** Returns the run that this handle belongs to. */
    abstract Run run();

    /** Returns the fencing token, which is greater than that of every earlier exclusive holder. */
    public abstract long token();

    /**
     * Verifies that it is still safe to work. Reads the clock and makes no call, so it also fails right after a pause
     * of the process.
     *
     * @throws LostException after a loss, a release, or the end of the handle's callback
     */
    public final void check() {
        state().check();
        if (run().hasEnded()) {
            throw Run.ENDED.about(this);
        }
    }

    /**
     * Runs a write to the external resource {@code name}, and returns whether it was applied. If BATON_CHAOS_EVENTS is
     * set, also reports the write to {@code baton-chaos app}, where an exception counts as an unknown outcome. Neither
     * calls {@link #check} nor fences the write.
     */
    public final <E extends Exception> boolean effect(String name, Effect<E> write) throws E {
        EffectLog log = state().context.settings.effectLog;
        if (log == null) {
            return write.apply();
        }
        return log.run(effectSource().with("effect", name).with("token", token()), write);
    }

    /** Returns the field of an effect's events that distinguishes grants with the same token. */
    abstract Json effectSource();

    /** Returns whether {@link #check} would succeed. */
    public final boolean isHeld() {
        return state().isHeld() && !run().hasEnded();
    }

    /**
     * Returns the time until the loss signal unless a renewal succeeds, or zero once {@link #check} fails. A maximum
     * hold time or a job's time limit caps it, also that of an enclosing hold or job.
     */
    public final Duration timeLeft() {
        return run().hasEnded() ? Duration.ZERO : state().timeLeft();
    }

    /**
     * Returns the loss signal: a future that completes with the cause when all work under this handle must stop. That
     * is after a loss or a suspension, when the handle's callback ends, when another thread releases the hold, and when
     * {@link Client#close} finds it unreleased. A {@linkplain Hold#resume resumed} hold has a new signal.
     *
     * <p>The actions of {@code thenRun}, {@code thenAccept} and {@code whenComplete} run in the order in which they
     * were added, and delay no other hold. The release waits up to one stop margin for them. Other stages, such as
     * {@code thenApply} and {@code handle}, run in no defined order, and the release may not wait for them.
     */
    public final CompletableFuture<LostException> whenLost() {
        return run().whenLost();
    }

    @Override
    public final String toString() {
        return state().toString();
    }
}
