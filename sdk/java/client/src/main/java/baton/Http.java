package baton;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.net.ProtocolException;
import java.net.SocketTimeoutException;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLContext;

/** Makes single attempts of calls, and keeps idle connections for reuse. */
final class Http {
    static final long ATTEMPT_TIMEOUT = Clock.millis(1500);

    private static final int IDLE_MAX = 32;
    private static final int LAST_GRPC_CODE = 16;

    private final Settings settings;
    private final Threads threads;
    private final Deque<Connection> idle = new ArrayDeque<>();
    private final Deque<Connection> idleRenewal = new ArrayDeque<>();
    private final Addresses addresses;

    /** Whether any endpoint has served a call under /v1/. After that, a bare 404 comes from a proxy. */
    private volatile boolean served;

    /** Connections that were created up to this time are not reused. */
    private long retiredUntil = -1;

    Http(Settings settings, Threads threads) {
        this.settings = settings;
        this.threads = threads;
        addresses = new Addresses(settings.endpointOrder);
        if (settings.endpoints.stream().anyMatch(Endpoint::tls)) {
            settings.tls.warmUp();
        }
    }

    /**
     * Makes one attempt, and returns the response or the last message of a stream.
     *
     * @throws IOException if the endpoint did not respond as Baton does
     * @throws BatonException if the server responded with an error
     */
    Json attempt(Call call, Endpoint endpoint, String token) throws IOException {
        // The session's stream would take the connection that the first acquisition needs next.
        Connection pooled = call.lane == Call.Lane.PROBE || call.isSessionStream() ? null : takeIdle(call, endpoint);
        if (pooled != null) {
            try {
                return attempt(call, pooled, token);
            } catch (ClosedByPeer e) {
                Threads.LOG.log(Level.DEBUG, () -> endpoint + " closed an idle connection");
            }
        }
        return attempt(call, new Connection(endpoint), token);
    }

    private Json attempt(Call call, Connection connection, String token) throws IOException {
        long timeout = call.firstTimeout() * call.patience;
        boolean reused = connection.isConnected();
        boolean wasUncertain = call.uncertain;
        Future<?> watchdog = null;
        int status = 0;
        call.attach(connection);
        try {
            if (!reused) {
                connect(call, connection, call.attemptTimeout == 0 ? settings.dialTimeout * call.patience : timeout);
            }
            watchdog = watch(call, connection, timeout + call.serverWait);
            boolean maySetDeadline = call.lane == Call.Lane.URGENT || call.lane == Call.Lane.RENEWAL;
            call.sentAt = maySetDeadline ? Clock.nowWithSuspend() : Clock.now();
            call.onSend.accept(call);
            call.uncertain = true;
            String query = call.path.startsWith("/v1/") ? "?fieldValidation=Strict" : "";
            status = connection.post(call.path + query, headers(call, token), call.body);
            if (status != 200) {
                BatonException refusal = refusal(call, status, connection.readBody());
                call.uncertain = wasUncertain || mayHaveTakenEffect(refusal);
                throw refusal;
            } else if (call.onMessage == null) {
                Json response = JsonParser.parse(connection.readBody());
                noteServed(call);
                return response;
            }
            while (true) {
                Json message = message(JsonParser.parse(connection.readLine()));
                watchdog.cancel(false);
                noteServed(call);
                call.deadline = call.streamDeadline;
                call.messages++;
                if (!call.onMessage.test(message)) {
                    return message;
                }
                watchdog = watch(call, connection, call.maxSilence);
            }
        } catch (IOException e) {
            if (connection.hasTimedOut()) {
                throw new SocketTimeoutException(connection.isConnected() ? "no response" : "connect timed out");
            }
            throw reused && status == 0 && !call.wasAborted() ? new ClosedByPeer() : e;
        } finally {
            call.status = status;
            call.address = connection.address;
            call.attach(null);
            // A watchdog that could not be cancelled is about to close the connection.
            recycle(call, connection, watchdog != null && watchdog.cancel(false));
        }
    }

    private void noteServed(Call call) {
        if (call.path.startsWith("/v1/")) {
            served = true;
        }
    }

    private void connect(Call call, Connection connection, long timeout) throws IOException {
        SSLContext tls = connection.endpoint.tls() ? settings.tls.context() : null;
        Future<?> watchdog = watch(call, connection, timeout);
        try {
            long began = Clock.now();
            connection.connect(resolve(call, connection.endpoint), tls);
            call.connecting = Clock.now() - began;
        } finally {
            watchdog.cancel(false);
        }
    }

    /** A DNS lookup ignores deadlines and interrupts, so another thread makes it for a call that has a deadline. */
    private InetAddress resolve(Call call, Endpoint endpoint) throws IOException {
        if (call.lane == Call.Lane.PROBE) {
            return addresses.resolve(endpoint).get(0);
        } else if (call.deadline == Clock.NEVER || endpoint.isNumeric()) {
            return addresses.choose(endpoint);
        }
        FutureTask<InetAddress> lookup = new FutureTask<>(() -> addresses.choose(endpoint));
        threads.create("dns", lookup).start();
        try {
            return lookup.get(Clock.until(call.deadline), TimeUnit.NANOSECONDS);
        } catch (ExecutionException e) {
            throw e.getCause() instanceof IOException cause ? cause : new IOException(e.getCause());
        } catch (TimeoutException e) {
            throw new SocketTimeoutException("the DNS lookup timed out");
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new InterruptedIOException();
        }
    }

    private Future<?> watch(Call call, Connection connection, long timeout) {
        return threads.schedule(Math.min(timeout, Clock.until(call.deadline)), connection::timeOut);
    }

    private static String headers(Call call, String token) {
        long attemptMillis = call.attemptTimeout / Clock.millis(1);
        return (token.isEmpty() ? "" : "Authorization: " + token + "\r\n")
                + (call.requestId == null ? "" : "Grpc-Metadata-Baton-Request-Id: " + call.requestId + "\r\n")
                + (call.fencingToken == 0 ? "" : "Grpc-Metadata-Baton-Fencing-Token: " + call.fencingToken + "\r\n")
                + (attemptMillis == 0 ? "" : "Grpc-Metadata-Baton-Attempt-Timeout: " + attemptMillis + "m\r\n")
                + (call.onMessage == null && call.lane != Call.Lane.PROBE ? "" : "Grpc-Metadata-Hasleader: true\r\n");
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

    private BatonException refusal(Call call, int status, String body) throws ProtocolException {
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

    private synchronized Connection takeIdle(Call call, Endpoint endpoint) {
        while (true) {
            Connection connection = idleOf(call).pollFirst();
            if (connection == null || connection.endpoint.equals(endpoint) && !connection.isStale()) {
                return connection;
            }
            connection.close();
        }
    }

    private synchronized void recycle(Call call, Connection connection, boolean intact) {
        if (call.lane == Call.Lane.RENEWAL) {
            // An idle client makes only renewals, so no other call would find the connections that the peer has closed.
            while (!idle.isEmpty() && idle.peekLast().isStale()) {
                idle.removeLast().close();
            }
        }
        boolean retired = call.lane == Call.Lane.PROBE || connection.createdAt <= retiredUntil;
        if (intact && !retired && connection.isReusable() && idleOf(call).size() < IDLE_MAX) {
            idleOf(call).addFirst(connection);
        } else {
            connection.close();
        }
    }

    /** Makes the next attempts prefer the endpoint's other addresses. */
    synchronized void avoid(Endpoint endpoint, InetAddress address) {
        addresses.markFailed(endpoint, address);
        for (Deque<Connection> pool : List.of(idle, idleRenewal)) {
            List<Connection> failed =
                    pool.stream().filter(each -> each.address.equals(address)).toList();
            failed.forEach(Connection::close);
            pool.removeAll(failed);
        }
    }

    private Deque<Connection> idleOf(Call call) {
        return call.lane == Call.Lane.RENEWAL ? idleRenewal : idle;
    }

    /** Makes the next attempts use new connections, and try the endpoint's addresses in their original order. */
    void reconnect(Endpoint endpoint) {
        addresses.forgetFailures(endpoint);
        retire(Clock.now());
    }

    void close() {
        retire(Clock.NEVER);
    }

    private synchronized void retire(long until) {
        retiredUntil = Math.max(retiredUntil, until);
        for (Deque<Connection> pool : List.of(idle, idleRenewal)) {
            pool.forEach(Connection::close);
            pool.clear();
        }
    }

    /** The peer closed an idle connection just as a request was sent, which says nothing about its health. */
    private static final class ClosedByPeer extends IOException {
        private static final long serialVersionUID = 1L;
    }
}
