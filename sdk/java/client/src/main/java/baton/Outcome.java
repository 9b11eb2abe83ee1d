package baton;

import java.util.Set;

/**
 * The end of one attempt of a call.
 *
 * @param exchange the attempt, which may be that of the call's batch
 * @param response the response or a message of a stream, or null after a failure
 * @param error an IOException or a BatonException, or null after a success
 */
record Outcome(Exchange exchange, Json response, Exception error) {
    private static final Set<String> RETRIED =
            Set.of("UNAVAILABLE", "OUTCOME_UNKNOWN", "OVERLOADED", "SUPERSEDED", "UNSUPPORTED");

    /** Returns the server's reason for a refusal, or "". */
    String reason() {
        return error instanceof BatonException refusal ? refusal.reason() : "";
    }

    /** Returns whether this is a success, or a refusal that another endpoint would repeat. */
    boolean isFinal(Call call) {
        boolean retried = RETRIED.contains(reason()) || reason().equals("INTERNAL") && call.deadline == Clock.NEVER;
        return error == null || error instanceof BatonException && !retried || Batch.wasRefused(this);
    }

    /** Returns whether a working member has asked for a retry. */
    boolean asksToStay() {
        return reason().equals("OVERLOADED") || reason().equals("SUPERSEDED");
    }

    /** Returns whether this process, and not the endpoint, has ended the attempt. */
    boolean wasAborted() {
        return error instanceof Exchange.Aborted;
    }

    /** Returns whether a failure may move the client. A proxy can refuse or cut a stream, and serve all other calls. */
    boolean mayMove(Call call) {
        return !call.cleanup && (call.stream == null || exchange.status == 0 || error instanceof BatonException);
    }

    String describe() {
        return error instanceof BatonException || wasAborted()
                ? error.getMessage()
                : error.getClass().getSimpleName() + ": " + error.getMessage();
    }

    /** Keeps a failure for the error of a call that gives up. */
    void record() {
        if (!wasAborted()) {
            exchange.route.addresses.failure = error == null ? null : describe();
        }
    }
}
