package baton;

import java.io.ByteArrayOutputStream;
import java.net.ProtocolException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;

/** One attempt of several calls to the same path, in one request. Each call retries on its own. */
final class Batch {
    /** The paths that also serve batches. */
    static final Set<String> PATHS = Set.of(
            "/v1/counter",
            "/v1/queue/acknowledge",
            "/v1/queue/fail",
            "/v1/queue/push",
            "/v1/queue/return",
            "/v1/session/acquire",
            "/v1/session/release");

    static final int CALLS_MAX = 64;

    /** Keeps a batch below nginx's default limit of 1 MiB. */
    static final int CALL_BYTES_MAX = 12 << 10;
    /** The HTTP statuses with which a proxy refuses a batch, although it may accept the calls. */
    private static final Set<Integer> REFUSALS = Set.of(400, 401, 403, 404, 405, 413, 501);

    /** Null until the first call is added. */
    Call request;
    /** Null until the request has ended, and after an unexpected failure. */
    volatile Outcome outcome;

    volatile boolean hasEnded;

    private final List<Call> calls = new ArrayList<>();
    /** More than 1 if the peer has closed a reused connection. */
    private int sends;

    static boolean accepts(Call call) {
        return PATHS.contains(call.path)
                && !call.mayBlock
                && call.fencingToken == 0
                && call.body.length <= CALL_BYTES_MAX;
    }

    synchronized void add(Call call) {
        if (request == null) {
            request = new Call(call.path + "/batch", new Json(), call.deadline);
            request.onSend = this::encode;
        }
        request.deadline = Math.max(request.deadline, call.deadline);
        request.patience = Math.max(request.patience, call.patience);
        request.steady |= call.steady;
        calls.add(call);
    }

    /** Runs once the connection is established, so that a call that leaves earlier certainly has no effect. */
    private synchronized void encode(Call sent) {
        ByteArrayOutputStream body = new ByteArrayOutputStream();
        body.writeBytes(Arguments.utf8("{\"calls\":["));
        String separator = "";
        for (Call call : calls) {
            String id = Objects.requireNonNullElse(call.requestId, "");
            body.writeBytes(Arguments.utf8(separator + "{\"request_id\":\"" + id + "\",\"request\":"));
            body.writeBytes(call.body);
            body.write('}');
            separator = ",";
        }
        body.writeBytes(Arguments.utf8("]}"));
        sent.body = body.toByteArray();
        sends++;
    }

    static boolean wasRefused(Outcome shared) {
        return REFUSALS.contains(shared.request().status);
    }

    /** Returns a call's own outcome, or null if there is none. A batch in progress continues for its other calls. */
    Outcome leave(Call call) {
        Outcome shared = outcome;
        if (shared == null) {
            withdraw(call);
            return null;
        }
        Outcome own = shareOf(call, shared);
        if (shared.response() == null) {
            call.uncertain |= request.uncertain;
        } else if (own.error() != null) {
            call.uncertain |=
                    sends > 1 || !(own.error() instanceof BatonException refusal) || Http.mayHaveTakenEffect(refusal);
        }
        return own;
    }

    /** Passes on the outcome of a request that had timed out. */
    synchronized void acceptLate(Outcome shared) {
        calls.forEach(call -> call.acceptLate(shareOf(call, shared)));
    }

    private Outcome shareOf(Call call, Outcome shared) {
        if (shared.response() == null) {
            return wasRefused(shared) ? null : shared;
        }
        try {
            return shared.with(Http.message(resultOf(call, shared.response())), null);
        } catch (ProtocolException | BatonException e) {
            return shared.with(null, e);
        }
    }

    private synchronized void withdraw(Call call) {
        if (sends == 0) {
            calls.remove(call);
        } else {
            call.uncertain = true;
        }
    }

    private Json resultOf(Call call, Json response) throws ProtocolException {
        if (response.raw("results") instanceof List<?> results
                && results.size() == calls.size()
                && results.get(calls.indexOf(call)) instanceof Json result) {
            return result;
        }
        throw new ProtocolException("the response to a batch lacks a result");
    }
}
