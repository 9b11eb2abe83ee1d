package baton;

import java.io.File;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/** The validated configuration of a client. Times are in nanoseconds, and optional values are null if unset. */
final class Settings {
    final List<Endpoint> endpoints;
    final EndpointOrder endpointOrder;
    final List<Hook> hooks;
    final List<PushMiddleware> pushMiddleware;
    final List<Worker.Middleware> handlerMiddleware;
    final Tls tls;
    final EffectLog effectLog;
    final String user;
    final String password;
    final String token;
    final long dialTimeout;
    final long timeout;
    final long ttl;
    final long closeTimeout;
    /** 0 selects the server's margin. */
    final long stopMargin;
    /** 0 disables suspension. */
    final long sessionGrace;

    private String label;

    /** The settings that the application has passed. Null selects the environment, and then the default. */
    static final class Explicit {
        final List<Hook> hooks = new ArrayList<>();
        final List<PushMiddleware> pushMiddleware = new ArrayList<>();
        final List<Worker.Middleware> handlerMiddleware = new ArrayList<>();
        Map<String, String> environment = System.getenv();
        List<String> endpoints;
        EndpointOrder endpointOrder;
        Path caCert;
        Path cert;
        Path key;
        Boolean insecureSkipTlsVerify;
        SSLContext sslContext;
        String user;
        String password;
        String token;
        Duration dialTimeout;
        Duration timeout;
        Duration ttl;
        Duration closeTimeout;
        Duration stopMargin;
        Duration sessionGrace;
        String label;
    }

    Settings(Explicit given) {
        Environment env = Environment.checked(given.environment);
        hooks = List.copyOf(given.hooks);
        pushMiddleware = List.copyOf(given.pushMiddleware);
        handlerMiddleware = List.copyOf(given.handlerMiddleware);
        effectLog = EffectLog.find(env);
        tls = new Tls(
                or(given.caCert, () -> env.text(env.find("CACERT")).map(Path::of), null),
                or(given.cert, () -> env.text(env.find("CERT")).map(Path::of), null),
                or(given.key, () -> env.text(env.find("KEY")).map(Path::of), null),
                or(given.insecureSkipTlsVerify, () -> env.flag(env.find("INSECURE_SKIP_TLS_VERIFY")), false),
                given.sslContext);
        List<String> addresses =
                or(given.endpoints, () -> env.text(env.find("ENDPOINTS")).map(List::of), List.of("127.0.0.1:2379"));
        endpoints = addresses.stream()
                .flatMap(list -> Arrays.stream(list.split(",")))
                .map(String::strip)
                .filter(address -> !address.isEmpty())
                .map(address -> Endpoint.parse(address, tls.isConfigured()))
                .distinct()
                .toList();
        if (endpoints.isEmpty()) {
            throw new InvalidException("invalid endpoints " + addresses + ": at least one host:port is required");
        }
        endpointOrder = or(given.endpointOrder, () -> env.order("BATON_ENDPOINT_ORDER"), EndpointOrder.RANDOM);

        token = or(given.token, () -> env.text(env.find("AUTH_JWT_TOKEN")).filter(t -> given.user == null), null);
        if (token != null && !Login.isValidToken(token)) {
            throw new InvalidException("invalid auth token: must consist of printable ASCII characters");
        }
        String name = token == null ? or(given.user, () -> env.text(env.find("USER")), null) : null;
        String secret = or(given.password, () -> env.text(env.find("PASSWORD")), null);
        if (name != null && secret == null) {
            String[] parts = name.split(":", 2);
            if (parts.length < 2) {
                throw new InvalidException(
                        "user \"" + name + "\" has no password: set BATON_PASSWORD, or use name:password");
            }
            name = parts[0];
            secret = parts[1];
        }
        user = name;
        password = secret;

        timeout = nanos("timeout", given.timeout, env, env.find("COMMAND_TIMEOUT"), 10_000);
        dialTimeout = nanos("dialTimeout", given.dialTimeout, env, env.find("DIAL_TIMEOUT"), timeout / Clock.millis(1));
        ttl = nanos("ttl", given.ttl, env, "BATON_TTL", 10_000);
        Duration closing =
                or(given.closeTimeout, () -> env.duration("BATON_CLOSE_TIMEOUT", true), Duration.ofSeconds(30));
        closeTimeout = Clock.millis(Arguments.millis("closeTimeout", closing));
        Duration margin = or(given.stopMargin, () -> env.duration("BATON_STOP_MARGIN", true), Duration.ZERO);
        stopMargin = Clock.millis(Arguments.millis("stopMargin", margin));
        if (stopMargin > ttl / 2) {
            throw new InvalidException("invalid " + (given.stopMargin == null ? "BATON_STOP_MARGIN " : "stopMargin ")
                    + margin + ": must be at most half of the TTL " + Duration.ofNanos(ttl) + "; raise the TTL");
        }
        Duration grace = or(given.sessionGrace, () -> env.duration("BATON_SESSION_GRACE", true), Duration.ZERO);
        sessionGrace = Clock.millis(Arguments.millis("sessionGrace", grace));
        label = or(given.label, () -> env.text("BATON_LABEL"), null);
    }

    /** Returns the label. The default is computed on first use, because finding the host name is IO. */
    synchronized String label() {
        if (label == null) {
            String program = System.getProperty("sun.java.command", "java").split(" ")[0];
            label = System.getProperty("user.name") + "@" + hostName() + " pid "
                    + ProcessHandle.current().pid() + ": " + new File(program).getName();
        }
        return label;
    }

    private static String hostName() {
        // InetAddress also resolves the name, which can take seconds.
        try (InputStream in = new FileInputStream("/proc/sys/kernel/hostname")) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8).strip();
        } catch (IOException notLinux) {
            try {
                return InetAddress.getLocalHost().getHostName();
            } catch (UnknownHostException e) {
                return "unknown";
            }
        }
    }

    private static long nanos(String name, Duration given, Environment env, String variable, long defaultMillis) {
        Duration value = or(given, () -> env.duration(variable, false), Duration.ofMillis(defaultMillis));
        return Clock.millis(Arguments.positiveMillis(given == null ? variable : name, value));
    }

    private static <T> T or(T given, Supplier<Optional<T>> environment, T fallback) {
        return given != null ? given : environment.get().orElse(fallback);
    }
}
