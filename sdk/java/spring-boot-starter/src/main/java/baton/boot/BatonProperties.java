package baton.boot;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.properties.ConfigurationProperties;

/**
 * The client's settings. Spring also binds the {@code BATON_X} variables to these properties, so the values are text
 * for the client to parse: Spring would reject the duration {@code 1m30s}, and read {@code 10} as milliseconds.
 *
 * @param endpoints All members, as host:port or URLs. The default is 127.0.0.1:2379.
 * @param endpointOrder Order in which the client tries the endpoints: random or listed. The default is random.
 * @param ttl How long holds outlive a crash of this process, such as 30s or 1m30s. The default is 10s.
 * @param stopMargin Minimum time between the loss signal and the expiry of the session. At most half of the TTL. The
 *     default is a tenth.
 * @param sessionGrace How long the session is suspended, instead of lost, once its deadline has passed. The default is
 *     0, which disables suspension.
 * @param label Text that operators see beside the holds. The default has the user, host, PID and program.
 * @param commandTimeout Timeout of a call, including its retries. The default is 10s.
 * @param dialTimeout Timeout of a connection attempt. The default is the timeout of a call.
 * @param closeTimeout How long the closing client waits for running work. May be 0. The default is 30s.
 * @param cacert PEM file of the CAs that verify servers. The default is the JVM's trust store.
 * @param cert PEM file of the client certificate.
 * @param key PEM file of the client certificate's key.
 * @param insecureSkipTlsVerify Whether to accept any server certificate. For tests only.
 * @param sslBundle Name of an SSL bundle to use instead of the other TLS settings.
 * @param user User name, or name:password.
 * @param password Password of the user.
 * @param authJwtToken JSON Web Token to use instead of a login.
 */
@ConfigurationProperties("baton")
record BatonProperties(
        List<String> endpoints,
        String endpointOrder,
        String ttl,
        String stopMargin,
        String sessionGrace,
        String label,
        String commandTimeout,
        String dialTimeout,
        String closeTimeout,
        String cacert,
        String cert,
        String key,
        Boolean insecureSkipTlsVerify,
        String sslBundle,
        String user,
        String password,
        String authJwtToken) {

    /** Returns the process's environment, in which each property that is set replaces its variable. */
    Map<String, String> variables() {
        Map<String, Object> given = new HashMap<>();
        given.put("ENDPOINTS", endpoints == null ? null : String.join(",", endpoints));
        given.put("ENDPOINT_ORDER", endpointOrder);
        given.put("TTL", ttl);
        given.put("STOP_MARGIN", stopMargin);
        given.put("SESSION_GRACE", sessionGrace);
        given.put("LABEL", label);
        given.put("COMMAND_TIMEOUT", commandTimeout);
        given.put("DIAL_TIMEOUT", dialTimeout);
        given.put("CLOSE_TIMEOUT", closeTimeout);
        given.put("CACERT", cacert);
        given.put("CERT", cert);
        given.put("KEY", key);
        given.put("INSECURE_SKIP_TLS_VERIFY", insecureSkipTlsVerify);
        given.put("USER", user);
        given.put("PASSWORD", password);
        given.put("AUTH_JWT_TOKEN", authJwtToken);
        Map<String, String> variables = new HashMap<>(System.getenv());
        given.forEach((name, value) -> {
            if (value != null) {
                variables.put("BATON_" + name, value.toString());
            }
        });
        return variables;
    }

    /** Omits the credentials. */
    @Override
    public String toString() {
        return "BatonProperties[endpoints=" + endpoints + "]";
    }
}
