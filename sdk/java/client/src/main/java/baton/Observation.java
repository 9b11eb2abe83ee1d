package baton;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;

/** One operation, as reported to a client's hooks. */
final class Observation {
    /** Stands for every operation of a client without hooks. */
    static final Observation NONE = new Observation();

    private final List<Hook.Completion> completions = new ArrayList<>();
    private final AtomicBoolean ended = new AtomicBoolean();

    private Observation() {}

    static Observation start(List<Hook> hooks, Hook.Operation operation) {
        Observation started = new Observation();
        for (Hook hook : hooks) {
            Threads.shielded(() -> {
                Hook.Completion completion = hook.start(operation);
                if (completion != null) {
                    started.completions.add(completion);
                }
            });
        }
        return started;
    }

    /** Reports the outcome. Further calls do nothing. */
    void end(Hook.Outcome outcome, Throwable error) {
        if (claimEnd()) {
            complete(outcome, error);
        }
    }

    /** Like {@link #end}, for a thread that must not run the application's code, such as the timer. */
    void endLater(Threads threads, Hook.Outcome outcome, Throwable error) {
        if (claimEnd()) {
            threads.report(() -> complete(outcome, error));
        }
    }

    private boolean claimEnd() {
        return !completions.isEmpty() && !ended.getAndSet(true);
    }

    private void complete(Hook.Outcome outcome, Throwable error) {
        completions.forEach(completion -> Threads.shielded(() -> completion.end(outcome, error)));
    }
}
