package baton;

import java.io.IOException;
import java.net.ProtocolException;
import java.net.SocketTimeoutException;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;

/** The client's auth token. Concurrent calls share one login. */
final class Login {
    private final Settings settings;
    private final ReentrantLock loggingIn = new ReentrantLock();
    /** Null if a login is due, and empty if no token is needed. */
    private final AtomicReference<String> token;
    /** The most recent token, until the server rejects it for a renewal. */
    private final AtomicReference<String> renewalToken = new AtomicReference<>();

    Login(Settings settings) {
        this.settings = settings;
        token = new AtomicReference<>(settings.user == null ? Objects.requireNonNullElse(settings.token, "") : null);
    }

    /** Returns whether a token can be sent as the value of a header. */
    static boolean isValidToken(String token) {
        return token.chars().allMatch(c -> c >= ' ' && c <= '~');
    }

    /** Returns whether the server accepts the expired token of a live session at {@code path}. */
    private static boolean isRenewal(String path) {
        return path.equals("/v1/session/renew") || path.equals("/v1/shards/sync");
    }

    /** Returns the token for {@code path}, after logging in if necessary. */
    String token(String path, long deadline, Call.Sender sender) throws IOException, InterruptedException {
        String current = token.get();
        if (current == null && isRenewal(path)) {
            current = renewalToken.get();
        }
        if (current != null) {
            return current;
        } else if (!loggingIn.tryLock(Clock.until(deadline), TimeUnit.NANOSECONDS)) {
            throw new SocketTimeoutException("no response to the login");
        }
        try {
            current = token.get();
            if (current == null) {
                current = logIn(deadline, sender);
                renewalToken.set(current);
                token.set(current);
            }
            return current;
        } finally {
            loggingIn.unlock();
        }
    }

    /** Returns the token, or "" if a login is due. */
    String currentToken() {
        return Objects.requireNonNullElse(token.get(), "");
    }

    private String logIn(long deadline, Call.Sender sender) throws IOException {
        Json credentials = Json.of("name", settings.user).with("password", settings.password);
        Call call = new Call("/v3/auth/authenticate", credentials, deadline);
        try {
            String received = sender.send(call).text("token");
            if (!isValidToken(received)) {
                throw new ProtocolException("the login returned a malformed token");
            }
            return received;
        } catch (BatonException e) {
            if (e.reason().equals("AUTH_NOT_ENABLED")) {
                return "";
            }
            throw e;
        }
    }

    /** Forgets a token that the server has rejected, and returns whether a login can replace it. */
    boolean reject(String path, String rejected) {
        if (isRenewal(path)) {
            renewalToken.compareAndSet(rejected, null);
        }
        if (settings.user != null) {
            token.compareAndSet(rejected, null);
        }
        return settings.user != null;
    }
}
