package baton;

import java.time.Duration;
import java.time.Instant;
import java.util.Base64;
import java.util.Collections;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.Set;
import java.util.TreeMap;

/** A JSON object in protobuf's mapping: absent fields have their default, and 64-bit integers may be strings. */
final class Json {
    private final Map<String, Object> fields = new LinkedHashMap<>();

    static Json of(String name, Object value) {
        return new Json().with(name, value);
    }

    /** Sets a field, unless {@code value} is null. */
    Json with(String name, Object value) {
        if (value != null) {
            fields.put(name, value);
        }
        return this;
    }

    /** Sets a field of a parsed object. A null counts as absent, but keeps its name for an application's map. */
    void put(String name, Object value) {
        fields.put(name, value);
    }

    Json without(String name) {
        fields.remove(name);
        return this;
    }

    Set<String> names() {
        return Collections.unmodifiableSet(fields.keySet());
    }

    Json copy() {
        Json copy = new Json();
        copy.fields.putAll(fields);
        return copy;
    }

    /** Returns the encoded size in bytes. */
    int size() {
        return Arguments.utf8(toString()).length;
    }

    boolean has(String name) {
        return fields.get(name) != null;
    }

    Object raw(String name) {
        return fields.get(name);
    }

    private Object valueOr(String name, Object fallback) {
        return has(name) ? fields.get(name) : fallback;
    }

    String text(String name) {
        return cast(name, valueOr(name, ""), String.class);
    }

    boolean flag(String name) {
        return cast(name, valueOr(name, false), Boolean.class);
    }

    long number(String name) {
        Object value = valueOr(name, 0);
        try {
            return Long.parseLong(value.toString());
        } catch (NumberFormatException e) {
            throw malformed(name, "an integer");
        }
    }

    OptionalInt optionalInt(String name) {
        return has(name) ? OptionalInt.of((int) number(name)) : OptionalInt.empty();
    }

    Optional<Duration> duration(String name) {
        return has(name) ? Optional.of(Duration.ofMillis(number(name))) : Optional.empty();
    }

    /** Returns a Unix time in milliseconds, unless it is 0. */
    Optional<Instant> time(String name) {
        return Optional.of(number(name)).filter(millis -> millis != 0).map(Instant::ofEpochMilli);
    }

    Optional<Json> optionalObject(String name) {
        return has(name) ? Optional.of(object(name)) : Optional.empty();
    }

    byte[] bytes(String name) {
        if (raw(name) instanceof byte[] bytes) {
            return bytes;
        }
        try {
            return Base64.getDecoder().decode(text(name));
        } catch (IllegalArgumentException e) {
            throw malformed(name, "Base64");
        }
    }

    /** Returns an enum field, or {@code fallback} if the field is absent or its value is unknown. */
    <E extends Enum<E>> E choice(String name, E fallback) {
        for (E constant : fallback.getDeclaringClass().getEnumConstants()) {
            if (constant.name().equals(fields.get(name))) {
                return constant;
            }
        }
        return fallback;
    }

    Json object(String name) {
        return cast(name, valueOr(name, new Json()), Json.class);
    }

    <T> List<T> list(String name, Class<T> type) {
        List<?> items = cast(name, valueOr(name, List.of()), List.class);
        return items.stream().map(item -> cast(name, item, type)).toList();
    }

    Map<String, String> textMap(String name) {
        Json object = object(name);
        Map<String, String> map = new TreeMap<>();
        object.fields.keySet().forEach(key -> map.put(key, object.text(key)));
        return Collections.unmodifiableMap(map);
    }

    private static <T> T cast(String name, Object value, Class<T> type) {
        if (!type.isInstance(value)) {
            throw malformed(name, "of type " + type.getSimpleName());
        }
        return type.cast(value);
    }

    private static BatonException malformed(String name, String expected) {
        return new BatonException("malformed response: field \"" + name + "\" must be " + expected, "");
    }

    @Override
    public String toString() {
        return encode(fields);
    }

    static String encode(Object value) {
        StringBuilder out = new StringBuilder();
        write(out, value);
        return out.toString();
    }

    private static void write(StringBuilder out, Object value) {
        if (value instanceof Json json) {
            write(out, json.fields);
        } else if (value instanceof Map<?, ?> map) {
            out.append('{');
            String separator = "";
            for (Map.Entry<?, ?> field : map.entrySet()) {
                write(out.append(separator), field.getKey());
                write(out.append(':'), field.getValue());
                separator = ",";
            }
            out.append('}');
        } else if (value instanceof List<?> list) {
            out.append('[');
            String separator = "";
            for (Object item : list) {
                write(out.append(separator), item);
                separator = ",";
            }
            out.append(']');
        } else if (value instanceof byte[] bytes) {
            out.append('"').append(Base64.getEncoder().encodeToString(bytes)).append('"');
        } else if (value instanceof String || value instanceof Long) {
            quote(out, value.toString());
        } else {
            out.append(value);
        }
    }

    private static void quote(StringBuilder out, String text) {
        out.append('"');
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            if (c == '"' || c == '\\') {
                out.append('\\').append(c);
            } else if (c < ' ') {
                out.append("\\u").append(HexFormat.of().toHexDigits(c));
            } else {
                out.append(c);
            }
        }
        out.append('"');
    }
}
