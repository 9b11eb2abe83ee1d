package baton;

import java.nio.charset.StandardCharsets;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;

/** An acquired lock, permit or leadership. Close it to release it; a loss alone releases nothing. */
public final class Hold extends Grant implements AutoCloseable {
    final HoldState state;

    private final Run run;

    /** Creates the handle of a hold's current run. */
    Hold(HoldState state) {
        this.state = state;
        run = state.run;
    }

    @Override
    GrantState state() {
        return state;
    }

    @Override
    Run run() {
        return run;
    }

    @Override
    Json effectSource() {
        return Json.of("key", new String(state.key(), StandardCharsets.UTF_8));
    }

    @Override
    public long token() {
        return state.token();
    }

    /**
     * Waits for the verdict on a hold that is {@linkplain Client.Builder#sessionGrace suspended}. If the cluster
     * confirms the hold, it is valid again with the same token and a new {@link #whenLost}. Work that was nested in it
     * stays lost. Returns at once if the hold is valid.
     *
     * <p>Called from the hold's callback, it first clears the interrupt with which the suspension was signalled.
     *
     * @throws LostException if the handle has ended, the grace period has passed, or the client is closing
     * @throws InterruptedException after any other interrupt; the hold stays suspended
     */
    public void resume() throws InterruptedException {
        if (!run.hasEnded()) {
            state.resume();
        }
        checkRun();
    }

    /** Returns a future that completes with the reason if a client asks for a release. The request is advisory. */
    public CompletableFuture<String> whenReleaseRequested() {
        return state.releaseRequested;
    }

    /** Writes a key, as {@link #write} does. */
    public long put(String key, String value) {
        return write(new Writes().put(key, value));
    }

    /** Deletes a key, as {@link #write} does. */
    public long delete(String key) {
        return write(new Writes().delete(key));
    }

    /**
     * Applies writes in one transaction that succeeds only while this hold and the client's enclosing holds last, and
     * returns its revision.
     *
     * @throws LostException if the hold has ended, in which case nothing was written
     * @throws InvalidException for a put under the name of the held lock or election, such as {@code orders/42/status}
     *     under {@code orders/42}
     */
    public long write(Writes writes) {
        checkRun();
        return state.write(writes);
    }

    private void checkRun() {
        if (run.hasEnded()) {
            check();
        }
    }

    /** Changes the value that other clients see for this holder, such as the address of a leader. */
    public void proclaim(String value) {
        check();
        state.proclaim(value);
    }

    /**
     * Transfers the leadership to a waiter from {@link Election#status} that has a {@linkplain Election#priority
     * priority}. Success releases the hold, as {@link #close} does.
     *
     * <p>The term of an {@link Election#candidate} first completes {@link #whenLost} and waits for the listener, for up
     * to one stop margin. After a refusal, the candidate leads again with the same token and a new handle. With any
     * other term, stop the leader's work first.
     *
     * @throws ConflictException if there is no such candidate; the leadership stays with the caller
     * @throws OutcomeUnknownException if the handover may have happened; the hold is lost
     */
    public void handOver(LockStatus.Participant successor) {
        checkRun();
        state.handOver(Json.of("session", successor.session()));
    }

    /** Like {@link #handOver(LockStatus.Participant)}, for the first candidate that has a priority and this value. */
    public void handOver(String value) {
        checkRun();
        state.handOver(Json.of("value", Objects.requireNonNull(value, "value")));
    }

    /** Takes the hold away on the server, as an operator would, so that it is lost. Intended for tests. */
    public void forceRelease() {
        state.context.transport.write("/v1/release", state.identify());
    }

    /**
     * Releases the hold. Further calls do nothing. During an outage, the release continues in the background, after
     * the client's timeout, or after 1 s if the work was interrupted or the hold is lost. A {@linkplain
     * Acquirable#backgroundRelease background release} does not wait.
     *
     * <p>Called in a callback, or by a thread that has not acquired the hold, it first completes {@link #whenLost}. A
     * callback whose hold another thread releases is interrupted, and ends with {@link LostException}.
     *
     * @throws LostException after the release, if the hold was lost at any time, or the client is closing
     */
    @Override
    public void close() {
        if (run == state.run) {
            state.close();
        }
    }
}
