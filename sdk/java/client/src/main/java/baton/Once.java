package baton;

import java.time.Duration;
import java.util.Arrays;
import java.util.Optional;

/** A task that completes once across all processes, such as a migration. It can start more than once. */
public final class Once {
    private final Context context;
    private final String name;
    private final String prefix;

    Once(Context context, String name) {
        if (name.isEmpty() || name.contains("/")) {
            throw new InvalidException("task name \"" + name + "\" must not be empty or contain \"/\"");
        }
        this.context = context;
        this.name = name;
        prefix = "baton.recipes/once/" + name + "/";
    }

    /** Like {@link #run(Duration, Acquirable.Computation)}, without a timeout. */
    public <E extends Exception> byte[] run(Acquirable.Computation<byte[], E> task) throws E, InterruptedException {
        return runWithin(Clock.NEVER, task);
    }

    /**
     * Returns the stored result. If there is none, runs {@code task} under the task's lock and stores its result, which
     * is empty for null. If {@code task} throws or loses its hold, the next waiter starts over.
     *
     * @throws BusyException if the timeout passes while another caller runs the task
     * @throws LostException if the hold was lost before the result was stored
     */
    public <E extends Exception> byte[] run(Duration timeout, Acquirable.Computation<byte[], E> task)
            throws E, InterruptedException {
        return runWithin(Clock.nanos(timeout), task);
    }

    /** Returns the stored result, if the task has completed. */
    public Optional<byte[]> get() {
        try {
            return resultOf(context.transport.read("/v3/kv/range", resultKey()));
        } catch (DeniedException e) {
            throw explained(e);
        }
    }

    /** Deletes the result, so that the task can run again. Returns whether there was one. */
    public boolean forget() {
        return context.transport.write("/v1/once/forget", Json.of("once", name)).flag("forgotten");
    }

    private <E extends Exception> byte[] runWithin(long timeout, Acquirable.Computation<byte[], E> task)
            throws E, InterruptedException {
        Acquisition acquisition =
                new Acquisition(context, Json.of("lock", prefix + "line"), HoldOptions.NESTED, timeout);
        Json before;
        try {
            before = acquisition.read("/v3/kv/range", resultKey());
        } catch (DeniedException e) {
            throw explained(e);
        }
        Optional<byte[]> stored = resultOf(before);
        if (stored.isPresent()) {
            return stored.get();
        }
        return Acquirable.<byte[], E>perform(acquisition, hold -> {
            Optional<byte[]> earlier = get();
            if (earlier.isEmpty()) {
                earlier = replay(before.object("header").number("revision"), hold);
            }
            hold.check();
            if (earlier.isPresent()) {
                return earlier.get();
            }
            byte[] result = Optional.ofNullable(task.call(hold)).orElse(new byte[0]);
            hold.check();
            hold.state.stopRun();
            hold.state.surrender("/v1/once/complete", Json.of("once", name).with("data", result));
            return result;
        });
    }

    /** Returns a result that was stored after revision {@code began}, and has been forgotten since. */
    private Optional<byte[]> replay(long began, Hold hold) throws InterruptedException {
        // This write to the holder's key marks the end of the history to search.
        hold.proclaim("running");
        try (KeyWatch watch = new Keys(context).watchPrefix(prefix, began + 1)) {
            while (true) {
                KeyEvent event = watch.take();
                KeyValue kv = event.kv();
                if (event.type() == KeyEvent.Type.PUT && kv.key().equals(prefix + "result")) {
                    return Optional.of(kv.bytes());
                } else if (Arrays.equals(kv.stored.bytes("key"), hold.state.key()) && kv.revision() > hold.token()) {
                    return Optional.empty();
                }
            }
        } catch (CompactedException e) {
            // Without the history, the current state decides.
            return Optional.empty();
        }
    }

    /** Throws the denial of a call that, unlike etcd's API, names the task and the remedy. */
    private DeniedException explained(DeniedException denial) {
        if (denial.reason().equals("PERMISSION_DENIED")) {
            context.transport.read("/v1/once/get", Json.of("once", name));
        }
        return denial;
    }

    /** The result is read as a key, because {@code /v1/once/get} does not report the revision. */
    private Json resultKey() {
        return Writes.key(prefix + "result");
    }

    private static Optional<byte[]> resultOf(Json range) {
        return range.list("kvs", Json.class).stream().findFirst().map(kv -> kv.bytes("value"));
    }
}
