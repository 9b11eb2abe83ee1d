package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigDecimal;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Map;
import java.util.UUID;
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

    @Test
    void aValueWithoutAJsonFormIsRefused() {
        for (Object value : List.of(new Object(), Double.NaN, Map.of(1, 2))) {
            assertThrows(InvalidException.class, () -> JsonValues.encode(value));
        }
    }
}
