package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigDecimal;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class JsonValuesTest {
    private record Line(long count, BigDecimal price) {}

    private record Order(UUID id, OffsetDateTime due, JobState state, Map<String, List<Line>> lines, String note) {}

    @Test
    void aRecordRoundTripsAsPlainJson() {
        Order order = new Order(
                new UUID(0, 1),
                OffsetDateTime.parse("2026-01-02T03:04+01:00"),
                JobState.DEAD,
                Map.of("a", List.of(new Line(Long.MAX_VALUE, new BigDecimal("1.50")))),
                null);
        String json = "{'id':'00000000-0000-0000-0000-000000000001','due':'2026-01-02T03:04:00+01:00','state':'DEAD',"
                + "'lines':{'a':[{'count':9223372036854775807,'price':1.50}]},'note':null}";
        assertEquals(json.replace('\'', '"'), JsonValues.encode(order));
        assertEquals(order, JsonValues.decode(json.replace('\'', '"'), Order.class));
    }

    @Test
    void aMismatchNamesItsField() {
        for (String line : List.of("{}", "{\"count\":1.5}", "{\"count\":\"1\"}")) {
            String json = "{\"lines\":{\"a\":[" + line + "]}}";
            InvalidException error = assertThrows(InvalidException.class, () -> JsonValues.decode(json, Order.class));
            assertTrue(error.getMessage().contains("$.lines.a[].count"), error.getMessage());
        }
    }

    private static void assertRefused(Object value, String type, String remedy) {
        String message = assertThrows(InvalidException.class, () -> NewJob.json(Map.of("field", value)))
                .getMessage();
        assertTrue(message.contains("$.field") && message.contains(type) && message.contains(remedy), message);
    }

    @Test
    void anUnknownTypeIsRefused() {
        for (Object value : List.of(new Object(), new StringBuilder("a"), Optional.of(1), Float.NaN)) {
            assertRefused(value, value.getClass().getName(), "use a record");
        }
    }

    @Test
    void aSequenceThatIsNotACollectionIsRefused() {
        Iterable<Integer> iterable = List.of(1)::iterator;
        for (Object value : List.of(iterable, iterable.iterator(), Stream.of(1), IntStream.of(1), new int[] {1})) {
            assertRefused(value, value.getClass().getTypeName(), "in a List");
        }
    }

    @Test
    void aNumberThatIsNotFiniteIsRefused() {
        for (double value : List.of(Double.NaN, Double.POSITIVE_INFINITY, Double.NEGATIVE_INFINITY)) {
            assertRefused(value, "Double " + value, "use null");
        }
    }

    @Test
    void aMapKeyThatIsNotAStringIsRefused() {
        assertRefused(Map.of(1, "a", "1", "b"), "java.lang.Integer", "to Strings");
        assertRefused(Collections.singletonMap(null, "a"), "null", "to Strings");
    }

    @Test
    void aMapWithEqualKeysIsRefused() {
        Map<String, Integer> map = new IdentityHashMap<>(Map.of("a", 1));
        map.put(new String("a"), 2);
        assertRefused(map, "IdentityHashMap", "use distinct keys");
    }

    @Test
    void aValueThatContainsItselfIsRefused() {
        List<Object> list = new ArrayList<>();
        list.add(list);
        assertRefused(list, "ArrayList", "remove the cycle");
    }
}
