package baton;

import java.net.ProtocolException;
import java.util.Set;

/** The headers and errors of Baton's HTTP API. */
final class Http {
    private static final int LAST_GRPC_CODE = 16;

    private Http() {}

    static String headers(Call call, String token, long hedgeDelay) {
        long attemptMillis = call.hedging == null ? 0 : hedgeDelay / Clock.millis(1);
        return (token.isEmpty() ? "" : "Authorization: " + token + "\r\n")
                + (call.requestId == null ? "" : "Grpc-Metadata-Baton-Request-Id: " + call.requestId + "\r\n")
                + (call.fencingToken == 0 ? "" : "Grpc-Metadata-Baton-Fencing-Token: " + call.fencingToken + "\r\n")
                + (attemptMillis == 0 ? "" : "Grpc-Metadata-Baton-Attempt-Timeout: " + attemptMillis + "m\r\n")
                + (call.stream == null && call.lane != Call.Lane.PROBE ? "" : "Grpc-Metadata-Hasleader: true\r\n");
    }

    /** Unwraps a line of a stream, or one result of a batch. */
    static Json message(Json line) throws ProtocolException {
        if (line.raw("result") instanceof Json result) {
            return result;
        } else if (line.raw("error") instanceof Json error && error.raw("reason") instanceof String reason) {
            throw BatonException.of(error.text("message"), reason);
        }
        throw new ProtocolException("the response has a message without a result");
    }

    /** Once the cluster has {@code served} the floor's check, a bare 404 comes from a proxy. */
    static BatonException refusal(Call call, int status, String body, boolean served) throws ProtocolException {
        Json error;
        try {
            error = JsonParser.parse(body);
        } catch (ProtocolException e) {
            error = new Json();
        }
        if (error.raw("error") instanceof Json streamError) {
            error = streamError;
        }
        // A proxy's JSON error may have an HTTP status in "code".
        int code = error.raw("code") instanceof Number number ? number.intValue() : 0;
        if (code >= 1 && code <= LAST_GRPC_CODE && error.raw("reason") instanceof String reason) {
            return BatonException.of(error.text("message"), reason);
        } else if (status == 404 && call.path.startsWith("/v1/") && !served) {
            return BatonException.of(
                    "the server does not serve " + call.path + "; check that it is a Baton member", "UNSUPPORTED");
        } else if (status == 413) {
            // A retry would fail too, and an acknowledgement would be retried for as long as the session lives.
            return BatonException.of(
                    "a proxy refused the request to " + call.path + " as too large (HTTP status 413); send less data,"
                            + " or raise the proxy's limit, such as nginx's client_max_body_size",
                    "INVALID_ARGUMENT");
        }
        throw new ProtocolException("HTTP status " + status + " without a Baton error");
    }

    static boolean mayHaveTakenEffect(BatonException refusal) {
        return refusal.getClass() == BatonException.class
                && !Set.of("UNAVAILABLE", "OVERLOADED").contains(refusal.reason());
    }
}
