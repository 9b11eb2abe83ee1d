package baton;

import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The address of a member. {@code host} has no brackets. */
record Endpoint(String host, int port, boolean tls) {
    /** Applies with any scheme, as in batonctl. */
    private static final int DEFAULT_PORT = 2379;

    private static final Pattern SYNTAX =
            Pattern.compile("(?:(https?)://)?(?:\\[([0-9a-fA-F:.]+)]|([\\w.-]+))(?::([^/]*))?/?");

    static Endpoint parse(String text, boolean tlsByDefault) {
        Matcher parts = SYNTAX.matcher(text);
        if (!parts.matches()) {
            throw invalid(text, "expected host:port, http://host:port or https://host:port");
        }
        String scheme = parts.group(1);
        String host = parts.group(2) == null ? parts.group(3) : parts.group(2);
        String port = parts.group(4);
        boolean tls = scheme == null ? tlsByDefault : scheme.equals("https");
        if (port == null) {
            return new Endpoint(host, DEFAULT_PORT, tls);
        }
        int number = port.matches("\\d{1,5}") ? Integer.parseInt(port) : 0;
        if (number < 1 || number > 65535) {
            throw invalid(text, "the port must be a number from 1 to 65535");
        }
        return new Endpoint(host, number, tls);
    }

    private static InvalidException invalid(String text, String rule) {
        // A wrong line ending in an env file can append the password's variable.
        String shown = text.replaceAll("[^/]*@", "***@").replaceAll("(?s)=.*", "=***");
        return new InvalidException("invalid endpoint \"" + shown + "\": " + rule);
    }

    /** Returns whether the host is an IP address, which needs no DNS lookup. */
    boolean isNumeric() {
        return host.contains(":") || host.chars().allMatch(c -> c == '.' || Character.isDigit(c));
    }

    String authority() {
        return (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
    }

    @Override
    public String toString() {
        return (tls ? "https://" : "http://") + authority();
    }
}
