package baton;

import java.lang.System.Logger.Level;

/** Restarts a failed background task in the task's own thread, because a full heap may not allow a new thread. */
final class Supervisor {
    private static final long PAUSE_MILLIS = 100;
    /** A task that runs this long has recovered. */
    private static final long RECOVERY_TIME = Clock.millis(1000);

    private final long patience;
    private final Runnable lastResort;

    /** Creates a supervisor that runs {@code lastResort} instead of a task that has failed for {@code patience}. */
    Supervisor(long patience, Runnable lastResort) {
        this.patience = patience;
        this.lastResort = lastResort;
    }

    /** Runs a task until it returns. Everything that allocates, even a string literal, is inside a try block. */
    void run(Runnable task) {
        Throwable failure = null;
        long failingSince = 0;
        boolean logged = false;
        while (true) {
            long began = Clock.now();
            try {
                if (failure != null) {
                    Thread.sleep(PAUSE_MILLIS);
                    if (began - failingSince >= patience) {
                        lastResort.run();
                        log("keeps failing, so the session has been ended", failure);
                        return;
                    }
                    logged = logged || log("has failed, and is restarted", failure);
                }
                task.run();
                return;
            } catch (Throwable e) {
                if (failure == null || Clock.now() - began >= RECOVERY_TIME) {
                    failingSince = Clock.now();
                    logged = false;
                }
                failure = e;
            }
        }
    }

    private static boolean log(String event, Throwable failure) {
        try {
            Threads.LOG.log(Level.ERROR, "a task of " + Thread.currentThread().getName() + " " + event, failure);
            return true;
        } catch (Throwable e) {
            return false;
        }
    }
}
