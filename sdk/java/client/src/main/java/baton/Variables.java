package baton;

import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The warning for a misspelled variable. A port of {@code cli-common/src/variables.rs}. */
final class Variables {
    private static final String PREFIX = "BATON_";
    private static final List<String> NAMES = List.of("""
            AUTH_JWT_TOKEN CACERT CERT CLOSE_TIMEOUT COMMAND_TIMEOUT DIAL_TIMEOUT ENDPOINTS ENDPOINT_ORDER
            INSECURE_SKIP_TLS_VERIFY INSECURE_TRANSPORT KEY LABEL PASSWORD SESSION_GRACE STOP_MARGIN TTL USER
            """.split("\\s+"));
    private static final Set<String> REPORTED = ConcurrentHashMap.newKeySet();

    private Variables() {}

    /** Returns the warning for a misspelled variable, once in the life of the process. */
    static Optional<String> typoWarning(String variable) {
        return meant(variable)
                .filter(name -> REPORTED.add(variable))
                .map(name -> "ignoring the unrecognized variable " + variable + ". Did you mean BATON_" + name + "?");
    }

    /** Returns the name that a variable misspells: by its case and one edit, or two in a long name. */
    private static Optional<String> meant(String variable) {
        if (!variable.startsWith(PREFIX) || NAMES.contains(variable.substring(PREFIX.length()))) {
            return Optional.empty();
        }
        String typed = variable.substring(PREFIX.length()).toUpperCase(Locale.ROOT);
        return NAMES.stream()
                .filter(name -> isNear(typed, name, name.length() < 8 ? 1 : 2))
                .findFirst();
    }

    private static boolean isNear(String a, String b, int edits) {
        if (a.isEmpty() || b.isEmpty()) {
            return a.length() + b.length() <= edits;
        } else if (a.charAt(0) == b.charAt(0)) {
            return isNear(a.substring(1), b.substring(1), edits);
        }
        boolean swap = a.regionMatches(1, b, 0, 1) && b.regionMatches(1, a, 0, 1);
        return edits > 0
                && (isNear(a.substring(1), b, edits - 1)
                        || isNear(a, b.substring(1), edits - 1)
                        || isNear(a.substring(1), b.substring(1), edits - 1)
                        || swap && isNear(a.substring(2), b.substring(2), edits - 1));
    }
}
