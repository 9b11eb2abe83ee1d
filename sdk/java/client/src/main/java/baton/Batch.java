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
            "/v1/session/acquire");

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
    private int givenUp;
    /** Null until an attempt has a connection, after which the calls are fixed. */
    private byte[] encoded;

    static boolean accepts(Call call) {
        return PATHS.contains(call.path)
                && call.lane == Call.Lane.POOLED
                && !call.cleanup
                && call.fencingToken == 0
                && call.body.get().length <= CALL_BYTES_MAX;
    }

    synchronized void add(Call call) {
        if (request == null) {
            request = new Call(call.path + "/batch", new Json(), call.deadline);
            request.lane = Call.Lane.BATCH;
            request.body = this::encode;
        }
        request.deadline = Math.max(request.deadline, call.deadline);
        calls.add(call);
    }

    /** Runs once the connection is established, so that a call that leaves earlier certainly has no effect. */
    private synchronized byte[] encode() {
        if (encoded != null) {
            return encoded;
        }
        ByteArrayOutputStream body = new ByteArrayOutputStream();
        body.writeBytes(Arguments.utf8("{\"calls\":["));
        String separator = "";
        for (Call call : calls) {
            String id = Objects.requireNonNullElse(call.requestId, "");
            body.writeBytes(Arguments.utf8(separator + "{\"request_id\":\"" + id + "\",\"request\":"));
            body.writeBytes(call.body.get());
            body.write('}');
            separator = ",";
        }
        body.writeBytes(Arguments.utf8("]}"));
        encoded = body.toByteArray();
        return encoded;
    }

    static boolean wasRefused(Outcome shared) {
        return shared.exchange().call.lane == Call.Lane.BATCH && REFUSALS.contains(shared.exchange().status);
    }

    /** Returns a call's own outcome, or null if there is none. A batch in progress continues for its other calls. */
    Outcome leave(Call call) {
        Outcome shared = outcome;
        if (shared == null) {
            withdraw(call);
            return null;
        }
        Outcome own = shared.response() == null ? shared : shareOf(call, shared);
        // The attempt that has returned the results counts only for a call that it has not refused.
        boolean refused = own != shared && own.error() instanceof BatonException e && !Http.mayHaveTakenEffect(e);
        call.inDoubt.addAndGet(request.inDoubt.get() - (refused ? 1 : 0));
        return wasRefused(shared) ? null : own;
    }

    private Outcome shareOf(Call call, Outcome shared) {
        try {
            return new Outcome(shared.exchange(), Http.message(resultOf(call, shared.response())), null);
        } catch (ProtocolException | BatonException e) {
            return new Outcome(shared.exchange(), null, e);
        }
    }

    private synchronized void withdraw(Call call) {
        if (encoded == null) {
            calls.remove(call);
        } else {
            call.inDoubt.incrementAndGet();
            givenUp++;
        }
        if (givenUp == calls.size()) {
            request.cancel();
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
