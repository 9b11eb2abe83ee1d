package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.ProtocolException;
import java.util.Random;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class JsonTest {
    @Test
    void randomDocumentsSurviveARoundTrip() throws Exception {
        Random random = new Random(1);
        for (int i = 0; i < 2000; i++) {
            Json document = randomObject(random, 3);
            assertEquals(
                    document.toString(), JsonParser.parse(document.toString()).toString());
            String text = randomText(random);
            assertEquals(text, JsonParser.parse(Json.of("t", text).toString()).text("t"));
        }
    }

    @Test
    void damagedDocumentsParseOrFailWithAProtocolError() {
        Random random = new Random(2);
        int rejected = 0;
        for (int i = 0; i < 5000; i++) {
            StringBuilder text = new StringBuilder(randomObject(random, 3).toString());
            text.setCharAt(random.nextInt(text.length()), "{}[]\",:\\u-e0".charAt(random.nextInt(12)));
            try {
                JsonParser.parse(text.toString());
            } catch (ProtocolException e) {
                rejected++;
            }
        }
        assertTrue(rejected > 1000, "rejected " + rejected);
    }

    @Test
    void escapesAndLargeIntegersAreReadExactly() throws Exception {
        Json json = JsonParser.parse(" {\"t\": \"\\ud83d\\ude00\\n\\/\", \"a\": \"9223372036854775807\", "
                + "\"b\": 9007199254740993, \"n\": null}");
        assertEquals(Character.toString(0x1f600) + "\n/", json.text("t"));
        assertEquals(Long.MAX_VALUE, json.number("a"));
        assertEquals(9007199254740993L, json.number("b"));
        assertFalse(json.has("n"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"", "[]", "{", "{}x", "{\"a\":}", "{\"a\":1,}", "{\"a\":\"\\x\"}", "<html>"})
    void malformedDocumentsAreRejected(String text) {
        assertThrows(ProtocolException.class, () -> JsonParser.parse(text));
    }

    @Test
    void deepNestingIsRejectedBeforeTheStackOverflows() {
        assertThrows(ProtocolException.class, () -> JsonParser.parse("{\"a\":" + "[".repeat(100_000)));
    }

    private static Json randomObject(Random random, int depth) {
        Json object = new Json();
        for (int i = random.nextInt(4); i > 0; i--) {
            object.with(randomText(random), randomValue(random, depth));
        }
        return object;
    }

    private static Object randomValue(Random random, int depth) {
        return switch (random.nextInt(depth == 0 ? 4 : 6)) {
            case 0 -> randomText(random);
            case 1 -> random.nextLong();
            case 2 -> random.nextInt();
            case 3 -> random.nextBoolean();
            case 4 -> randomObject(random, depth - 1);
            default ->
                Stream.generate(() -> randomValue(random, depth - 1))
                        .limit(random.nextInt(3))
                        .toList();
        };
    }

    private static String randomText(Random random) {
        int[] codePoints = random.ints(random.nextInt(8), 0, random.nextBoolean() ? 0x80 : 0x110000)
                .toArray();
        return new String(codePoints, 0, codePoints.length);
    }
}
