package baton;

import java.util.Set;

/**
 * The end of one attempt of a call.
 *
 * @param position the transport's failover count when the attempt began
 * @param token the auth token, or null if the attempt failed before it had one
 * @param request the call, or the batch or fork that was sent in its place
 * @param response null after a failure
 * @param error an IOException or a BatonException, or null after a success
 */
record Outcome(long position, String token, Call request, Json response, Exception error) {
    private static final Set<String> INDEFINITE =
            Set.of("UNAVAILABLE", "OUTCOME_UNKNOWN", "OVERLOADED", "SUPERSEDED", "INTERNAL");

    /** Returns whether this is a success or a refusal, as opposed to a failure of the endpoint. */
    boolean isDefinite() {
        return error == null || error instanceof BatonException refusal && !INDEFINITE.contains(refusal.reason());
    }

    Outcome with(Json ownResponse, Exception ownError) {
        return new Outcome(position, token, request, ownResponse, ownError);
    }
}
