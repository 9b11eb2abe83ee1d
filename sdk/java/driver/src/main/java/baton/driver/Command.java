package baton.driver;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** One line of the runner's protocol, which is a JSON object of scalars and string arrays, and its events. */
record Command(Map<String, String> fields) {
    private static final String TEXT = "(?:[^\"\\\\]++|\\\\.)*+";
    private static final Pattern STRING = Pattern.compile("\"(" + TEXT + ")\"");
    private static final Pattern FIELD =
            Pattern.compile("\"(\\w+)\"\\s*:\\s*(?:" + STRING + "|(\\w+|\\[(?:[\\s,]|\"" + TEXT + "\")*+]))");
    private static final Pattern ESCAPE = Pattern.compile("\\\\u(\\p{XDigit}{4})|\\\\.");

    static Command parse(String line) {
        Map<String, String> fields = new HashMap<>();
        FIELD.matcher(line)
                .results()
                .forEach(field ->
                        fields.put(field.group(1), field.group(2) == null ? field.group(3) : unescape(field.group(2))));
        return new Command(fields);
    }

    private static String unescape(String text) {
        return ESCAPE.matcher(text)
                .replaceAll(escape -> Matcher.quoteReplacement(
                        escape.group(1) == null
                                ? escape.group().replace("\\/", "/").translateEscapes()
                                : Character.toString(Integer.parseInt(escape.group(1), 16))));
    }

    String text(String name) {
        return fields.get(name);
    }

    String[] texts(String name) {
        return STRING.matcher(text(name))
                .results()
                .map(each -> unescape(each.group(1)))
                .toArray(String[]::new);
    }

    /** Decodes a payload, which has one character per byte. */
    byte[] payload() {
        return text("payload").getBytes(StandardCharsets.ISO_8859_1);
    }

    int number(String name) {
        return Integer.parseInt(text(name));
    }

    boolean flag(String name) {
        return "true".equals(text(name));
    }

    Optional<Duration> millis(String name) {
        return Optional.ofNullable(text(name)).map(Long::parseLong).map(Duration::ofMillis);
    }

    /** Prints an event with further fields, which alternate between names and values. */
    void emit(String event, Object... pairs) {
        StringBuilder line = new StringBuilder("{\"event\":\"").append(event).append('"');
        if (text("id") != null) {
            line.append(",\"id\":").append(text("id"));
        }
        for (int i = 0; i < pairs.length; i += 2) {
            line.append(",\"").append(pairs[i]).append("\":");
            line.append(encode(pairs[i + 1]));
        }
        System.out.println(line.append('}'));
    }

    void emitError(String event, Throwable error) {
        String name = error instanceof InterruptedException
                ? "Cancelled"
                : error.getClass().getSimpleName().replace("Exception", "");
        String message = error instanceof Jobs.UnprintableException ? "" : String.valueOf(error.getMessage());
        emit(event, "error", name, "message", message);
    }

    private static String encode(Object value) {
        if (value instanceof Map<?, ?> map) {
            return map.entrySet().stream()
                    .map(entry -> encode(entry.getKey()) + ":" + encode(entry.getValue()))
                    .collect(Collectors.joining(",", "{", "}"));
        }
        return value instanceof String text ? quote(text) : String.valueOf(value);
    }

    private static String quote(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            boolean plain = c >= ' ' && c <= '~' && c != '"' && c != '\\';
            quoted.append(plain ? String.valueOf(c) : "\\u" + HexFormat.of().toHexDigits(c));
        }
        return quoted.append('"').toString();
    }
}
