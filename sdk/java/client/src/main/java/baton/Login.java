package baton;

import java.io.IOException;
import java.net.ProtocolException;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;

/** The client's auth token. */
final class Login {
    private final Settings settings;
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

    /** Returns the token for {@code path}, or null if a login is due. */
    String current(String path) {
        String current = token.get();
        return current == null && isRenewal(path) ? renewalToken.get() : current;
    }

    /** Returns the token for {@code path}, after logging in if necessary. */
    String token(String path, Call.Sender sender) throws IOException {
        String current = current(path);
        if (current == null) {
            current = logIn(sender);
            renewalToken.set(current);
            token.set(current);
        }
        return current;
    }

    private String logIn(Call.Sender sender) throws IOException {
        Json credentials = Json.of("name", settings.user).with("password", settings.password);
        Call call = new Call("/v3/auth/authenticate", credentials, Clock.NEVER);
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
