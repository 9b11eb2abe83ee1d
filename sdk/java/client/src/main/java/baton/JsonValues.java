package baton;

import java.lang.reflect.Constructor;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.ProtocolException;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.function.Function;
import java.util.stream.BaseStream;
import java.util.stream.Stream;

/** Converts an application's values to and from JSON. {@link Content#json} lists the types. */
final class JsonValues {
    /** The types whose JSON form is a string. */
    private static final Map<Class<?>, Function<String, Object>> TEXTS = Map.of(
            String.class, text -> text,
            UUID.class, UUID::fromString,
            Instant.class, Instant::parse,
            OffsetDateTime.class, OffsetDateTime::parse,
            LocalDateTime.class, LocalDateTime::parse,
            LocalDate.class, LocalDate::parse,
            Duration.class, Duration::parse);

    private static final Map<Class<?>, Function<BigDecimal, Object>> NUMBERS = Map.of(
            int.class, BigDecimal::intValueExact,
            Integer.class, BigDecimal::intValueExact,
            long.class, BigDecimal::longValueExact,
            Long.class, BigDecimal::longValueExact,
            double.class, BigDecimal::doubleValue,
            Double.class, BigDecimal::doubleValue,
            BigInteger.class, BigDecimal::toBigIntegerExact,
            BigDecimal.class, number -> number);

    private JsonValues() {}

    static String encode(Object value) {
        return Json.encode(toTree(value, "$", 0));
    }

    private static Object toTree(Object value, String path, int depth) {
        if (depth > JsonParser.MAX_DEPTH) {
            throw cannotEncode(path, "the " + typeOf(value) + " is nested too deeply; flatten it, or remove the cycle");
        } else if (value == null || value instanceof Boolean || value instanceof byte[]) {
            return value;
        } else if (value instanceof Enum<?> constant) {
            return constant.name();
        } else if (TEXTS.containsKey(value.getClass())) {
            return text(value);
        } else if (value instanceof Double number && !Double.isFinite(number)) {
            throw cannotEncode(path, "the Double " + number + " is not finite; use null or a String");
        } else if (NUMBERS.containsKey(value.getClass())) {
            // Json would quote a Long.
            return new BigDecimal(value.toString());
        } else if (value instanceof Collection<?> items) {
            return items.stream()
                    .map(item -> toTree(item, path + "[]", depth + 1))
                    .toList();
        }
        Map<String, Object> tree = new LinkedHashMap<>();
        membersOf(value, path).forEach((key, member) -> {
            if (!(key instanceof String name)) {
                throw cannotEncode(path, "a map key is of type " + typeOf(key) + "; convert the keys to Strings");
            } else if (tree.containsKey(name)) {
                // An IdentityHashMap can have equal keys.
                throw cannotEncode(
                        path, "the " + typeOf(value) + " repeats the key \"" + name + "\"; use distinct keys");
            }
            tree.put(name, toTree(member, path + "." + name, depth + 1));
        });
        return tree;
    }

    /** The toString of a date-time omits zero seconds, which RFC 3339 requires. */
    private static String text(Object value) {
        if (value instanceof OffsetDateTime time) {
            return DateTimeFormatter.ISO_OFFSET_DATE_TIME.format(time);
        }
        return value instanceof LocalDateTime time
                ? DateTimeFormatter.ISO_LOCAL_DATE_TIME.format(time)
                : value.toString();
    }

    private static Map<?, ?> membersOf(Object value, String path) {
        if (value instanceof Map<?, ?> map) {
            return map;
        } else if (!(value instanceof Record)) {
            throw cannotEncode(
                    path,
                    isSequence(value)
                            ? "the type " + typeOf(value) + " is not supported; collect its items in a List"
                            : unsupported(value.getClass()));
        }
        Map<String, Object> members = new LinkedHashMap<>();
        for (RecordComponent component : value.getClass().getRecordComponents()) {
            Method accessor = component.getAccessor();
            accessor.trySetAccessible();
            try {
                members.put(component.getName(), accessor.invoke(value));
            } catch (ReflectiveOperationException e) {
                throw cannotEncode(path, describe(e));
            }
        }
        return members;
    }

    private static boolean isSequence(Object value) {
        return value instanceof Iterator
                || value instanceof Iterable
                || value instanceof BaseStream
                || value.getClass().isArray();
    }

    private static String typeOf(Object value) {
        return value == null ? "null" : value.getClass().getTypeName();
    }

    static <T> T decode(String text, Class<T> type) {
        try {
            // Class.cast rejects the boxed value of a primitive type.
            @SuppressWarnings("unchecked")
            T value = (T) fromTree(JsonParser.parseValue(text), type, "$");
            return value;
        } catch (ProtocolException e) {
            throw cannotDecode("$", "the text is not valid JSON");
        }
    }

    static boolean isValid(String text) {
        try {
            JsonParser.parseValue(text);
            return true;
        } catch (ProtocolException e) {
            return false;
        }
    }

    private static Object fromTree(Object tree, Type type, String path) {
        Type raw = type instanceof ParameterizedType generic ? generic.getRawType() : type;
        if (!(raw instanceof Class<?> target)) {
            throw cannotDecode(path, unsupported(type));
        } else if (tree == null && !target.isPrimitive()) {
            return null;
        } else if (target == Object.class) {
            boolean nested = tree instanceof Json || tree instanceof List;
            return nested ? fromTree(tree, tree instanceof Json ? Map.class : List.class, path) : tree;
        } else if (target.isRecord()) {
            return toRecord(expect(tree, Json.class, "an object", path), target, path);
        } else if (target == Map.class && (argument(type, 0) == String.class || argument(type, 0) == Object.class)) {
            Json object = expect(tree, Json.class, "an object", path);
            Map<String, Object> map = new LinkedHashMap<>();
            object.names()
                    .forEach(name -> map.put(name, fromTree(object.raw(name), argument(type, 1), path + "." + name)));
            return map;
        } else if (target == List.class || target == Set.class) {
            List<?> array = expect(tree, List.class, "an array", path);
            Collection<Object> items = target == Set.class ? new LinkedHashSet<>() : new ArrayList<>();
            array.forEach(item -> items.add(fromTree(item, argument(type, 0), path + "[]")));
            return items;
        }
        try {
            return toScalar(tree, target, path);
        } catch (ArithmeticException | IllegalArgumentException | DateTimeException e) {
            throw cannotDecode(path, Json.encode(tree) + " is not a valid " + target.getSimpleName());
        }
    }

    private static Object toScalar(Object tree, Class<?> target, String path) {
        if (target == boolean.class || target == Boolean.class) {
            return expect(tree, Boolean.class, "true or false", path);
        } else if (NUMBERS.containsKey(target)) {
            return NUMBERS.get(target).apply(expect(tree, BigDecimal.class, "a number", path));
        } else if (TEXTS.containsKey(target)) {
            return TEXTS.get(target).apply(expect(tree, String.class, "a string", path));
        } else if (target == byte[].class) {
            return Base64.getDecoder().decode(expect(tree, String.class, "a string", path));
        } else if (target.isEnum()) {
            return Stream.of(target.getEnumConstants())
                    .filter(constant -> ((Enum<?>) constant).name().equals(tree))
                    .findFirst()
                    .orElseThrow(IllegalArgumentException::new);
        }
        throw cannotDecode(path, unsupported(target));
    }

    private static Object toRecord(Json object, Class<?> target, String path) {
        List<RecordComponent> components = List.of(target.getRecordComponents());
        Object[] values = components.stream()
                .map(each -> fromTree(object.raw(each.getName()), each.getGenericType(), path + "." + each.getName()))
                .toArray();
        try {
            Constructor<?> constructor = target.getDeclaredConstructor(
                    components.stream().map(RecordComponent::getType).toArray(Class<?>[]::new));
            constructor.trySetAccessible();
            return constructor.newInstance(values);
        } catch (ReflectiveOperationException e) {
            throw cannotDecode(path, describe(e));
        }
    }

    private static Type argument(Type type, int index) {
        return type instanceof ParameterizedType generic ? generic.getActualTypeArguments()[index] : Object.class;
    }

    private static <T> T expect(Object tree, Class<T> type, String expected, String path) {
        if (!type.isInstance(tree)) {
            throw cannotDecode(path, "it must be " + expected + (tree == null ? ", but is null or missing" : ""));
        }
        return type.cast(tree);
    }

    private static String describe(ReflectiveOperationException error) {
        return String.valueOf(error instanceof InvocationTargetException ? error.getCause() : error);
    }

    private static String unsupported(Type type) {
        return "the type " + type.getTypeName()
                + " is not supported; use a record, or a JSON library and a text payload";
    }

    private static InvalidException cannotEncode(String path, String problem) {
        return new InvalidException("cannot encode " + path + " as JSON: " + problem);
    }

    private static InvalidException cannotDecode(String path, String problem) {
        return new InvalidException("cannot decode " + path + " from JSON: " + problem);
    }
}
