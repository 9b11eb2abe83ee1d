package baton;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads settings from environment variables. */
final class Environment {
    private static final List<String> PREFIXES = List.of("BATON_", "BATONCTL_", "ETCDCTL_");
    private static final Pattern DURATION_PART = Pattern.compile("(\\d+\\.?\\d*|\\.\\d+)(ns|us|\u00b5s|ms|s|m|h)");
    private static final Map<String, Double> NANOS =
            Map.of("ns", 1.0, "us", 1e3, "\u00b5s", 1e3, "ms", 1e6, "s", 1e9, "m", 60e9, "h", 3600e9);

    private final Map<String, String> variables;

    Environment(Map<String, String> variables) {
        this.variables = variables;
    }

    /** Like the constructor, and logs a warning for each misspelled variable. */
    static Environment checked(Map<String, String> variables) {
        for (String variable : variables.keySet()) {
            Variables.typoWarning(variable).ifPresent(warning -> Threads.LOG.log(Level.WARNING, warning));
        }
        return new Environment(variables);
    }

    /** Returns the name of the first variable that is set for a setting that batonctl has too. */
    String find(String setting) {
        return PREFIXES.stream()
                .map(prefix -> prefix + setting)
                .filter(name -> text(name).isPresent())
                .findFirst()
                .orElse("BATON_" + setting);
    }

    Optional<String> text(String name) {
        return Optional.ofNullable(variables.get(name)).filter(value -> !value.isEmpty());
    }

    Optional<Boolean> flag(String name) {
        return text(name).map(value -> switch (value) {
            case "1", "t", "T", "true", "True", "TRUE" -> true;
            case "0", "f", "F", "false", "False", "FALSE" -> false;
            default -> throw invalid(name, value, "expected true or false");
        });
    }

    Optional<EndpointOrder> order(String name) {
        return text(name).map(value -> switch (value.toLowerCase(Locale.ROOT)) {
            case "random" -> EndpointOrder.RANDOM;
            case "listed" -> EndpointOrder.LISTED;
            default -> throw invalid(name, value, "expected random or listed");
        });
    }

    /** Parses a duration in Go's syntax. */
    Optional<Duration> duration(String name, boolean allowZero) {
        return text(name).map(value -> {
            if (allowZero && value.equals("0")) {
                return Duration.ZERO;
            }
            Matcher part = DURATION_PART.matcher(value);
            double nanos = 0;
            int end = 0;
            while (part.region(end, value.length()).lookingAt()) {
                nanos += Double.parseDouble(part.group(1)) * NANOS.get(part.group(2));
                end = part.end();
            }
            if (end < value.length() || nanos < 1 && !allowZero) {
                String kind = allowZero ? "non-negative" : "positive";
                throw invalid(name, value, "expected a " + kind + " duration with a unit, such as 2s or 1m30s");
            }
            return Duration.ofNanos(Math.round(nanos));
        });
    }

    private static InvalidException invalid(String name, String value, String rule) {
        return new InvalidException("invalid " + name + " \"" + value + "\": " + rule);
    }
}
