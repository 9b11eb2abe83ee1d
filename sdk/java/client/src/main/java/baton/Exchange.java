package baton;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;

/** One attempt of a call at one route, including the floor's check and the login. Other threads may only abort it. */
final class Exchange {
    final Call call;
    final Route route;
    /** Null if the attempt failed before it had a token. */
    String token;
    /** The HTTP status, or 0 without a response. */
    int status;

    long sentAt;

    private final Transport transport;
    private final long hedgeDelay;
    private volatile boolean aborted;
    private volatile Waiters awaited;
    private Connection connection;

    /** The client has ended the attempt, which says nothing about the endpoint's health. */
    static final class Aborted extends IOException {
        private static final long serialVersionUID = 1L;

        Aborted() {
            super("the stream was silent, or the client has left the endpoint");
        }
    }

    Exchange(Transport transport, Call call, Route route, long hedgeDelay) {
        this.transport = transport;
        this.call = call;
        this.route = route;
        this.hedgeDelay = hedgeDelay;
    }

    /** Returns the response. A stream returns its first message, and stays open for {@link #follow}. */
    Outcome run() {
        boolean isOpen = false;
        try {
            if (call.stream != null || call.serverWait > 0) {
                route.addWaiting(this);
            }
            prepare();
            Json response = send(call, token);
            isOpen = call.stream != null;
            return new Outcome(this, response, null);
        } catch (IOException | BatonException e) {
            return failure(e);
        } finally {
            if (!isOpen) {
                route.removeWaiting(this);
            }
        }
    }

    private void prepare() throws IOException {
        token = transport.login.current(call.path);
        if (token == null || transport.floor.isDue(call.path)) {
            try {
                route.beginPreparing(this);
                transport.floor.check(call.path, step -> send(step, ""));
                token = transport.login.token(call.path, step -> send(step, ""));
            } finally {
                route.endPreparing(this);
            }
        }
    }

    /** Sends the call, or a step whose connection the call then reuses. */
    private Json send(Call request, String authorization) throws IOException {
        Connection pooled = route.takeIdle(call.lane);
        try {
            return send(request, authorization, pooled == null ? new Connection(route.addresses.endpoint) : pooled);
        } catch (IOException e) {
            if (pooled == null || status != 0 || isAborted()) {
                throw e;
            }
            // The peer closed an idle connection just as the request was sent, which says nothing about its health.
            return send(request, authorization, new Connection(route.addresses.endpoint));
        }
    }

    private Json send(Call request, String authorization, Connection chosen) throws IOException {
        boolean isOpen = false;
        status = 0;
        try {
            attach(chosen);
            if (!chosen.isConnected()) {
                connect(chosen);
            }
            byte[] body = request.body.get();
            beginSending(request);
            String query = request.path.startsWith("/v1/") ? "?fieldValidation=Strict" : "";
            status = chosen.post(request.path + query, Http.headers(request, authorization, hedgeDelay), body);
            if (status != 200) {
                throw Http.refusal(request, status, chosen.readBody(), transport.floor.isMet());
            }
            Json response = request.stream == null ? JsonParser.parse(chosen.readBody()) : nextMessage();
            route.heard = Clock.now();
            if (chosen.leader != null) {
                transport.shortcut.note(route, chosen.leader);
            }
            isOpen = request.stream != null;
            return response;
        } catch (BatonException e) {
            route.heard = Clock.now();
            if (!Http.mayHaveTakenEffect(e)) {
                request.inDoubt.decrementAndGet();
            }
            throw e;
        } finally {
            if (!isOpen) {
                detach();
            }
        }
    }

    private void connect(Connection chosen) throws IOException {
        long deadline = Clock.after(transport.settings.dialTimeout);
        transport.routes.noteDial();
        route.address = route.addresses.resolve(this, deadline);
        Future<?> watchdog = transport.threads.schedule(Clock.until(deadline), chosen::close);
        try {
            chosen.connect(route.address, transport.settings.tls);
        } catch (IOException e) {
            throw Clock.until(deadline) <= 0 ? new SocketTimeoutException("connect timed out") : e;
        } finally {
            watchdog.cancel(false);
        }
    }

    /** Passes the messages of an open stream to its receiver, and returns the last one or the failure. */
    Outcome follow(Json first) {
        try {
            call.onCancel(this::abort);
            call.deadline = call.stream.deadline();
            Json message = first;
            while (call.stream.onMessage().test(message)) {
                long silence = Math.min(call.stream.maxSilence(), Clock.until(call.deadline));
                Future<?> watchdog = transport.threads.schedule(silence, this::abort);
                try {
                    message = nextMessage();
                } finally {
                    watchdog.cancel(false);
                }
            }
            return new Outcome(this, message, null);
        } catch (IOException | BatonException e) {
            return failure(e);
        } finally {
            close();
        }
    }

    /** Closes a stream that has opened. Only the thread that has its outcome may call this. */
    void close() {
        route.removeWaiting(this);
        detach();
    }

    private Json nextMessage() throws IOException {
        return Http.message(JsonParser.parse(connection.readLine()));
    }

    private Outcome failure(Exception error) {
        return new Outcome(this, null, error instanceof IOException && isAborted() ? new Aborted() : error);
    }

    /** Like {@link Waiters#await}, but throws after an abort. An interrupt stays set. */
    boolean await(Waiters waiters, long deadline, BooleanSupplier done) throws Aborted {
        boolean inTime = false;
        awaited = waiters;
        try {
            inTime = waiters.await(deadline, () -> aborted || done.getAsBoolean());
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        checkNotAborted();
        return inTime;
    }

    /** Ends the attempt. It sends nothing after this returns. */
    synchronized void abort() {
        aborted = true;
        if (connection != null) {
            connection.close();
        }
        if (awaited != null) {
            awaited.wake();
        }
    }

    private boolean isAborted() {
        return aborted || Thread.currentThread().isInterrupted();
    }

    private void checkNotAborted() throws Aborted {
        if (isAborted()) {
            throw new Aborted();
        }
    }

    private synchronized void beginSending(Call request) throws Aborted {
        checkNotAborted();
        request.inDoubt.incrementAndGet();
        boolean maySetDeadline = request.hedging != null || request.lane == Call.Lane.URGENT;
        sentAt = maySetDeadline ? Clock.nowWithSuspend() : Clock.now();
    }

    private synchronized void attach(Connection chosen) throws Aborted {
        connection = chosen;
        checkNotAborted();
    }

    private synchronized void detach() {
        if (connection != null) {
            route.recycle(call.lane, connection);
            connection = null;
        }
    }
}
