package baton;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;

/** The payload or the output of a job. Instances are immutable. */
public final class Content {
    private final byte[] bytes;

    Content(Json message) {
        bytes = Job.payload(message);
    }

    /** Returns the bytes. */
    public byte[] bytes() {
        return bytes.clone();
    }

    /**
     * Returns the bytes, decoded as UTF-8, without a byte order mark.
     *
     * @throws InvalidException if they are not valid UTF-8
     */
    public String text() {
        return decode(bytes);
    }

    static String decode(byte[] bytes) {
        try {
            String text = StandardCharsets.UTF_8
                    .newDecoder()
                    .decode(ByteBuffer.wrap(bytes))
                    .toString();
            return text.startsWith("\uFEFF") ? text.substring(1) : text;
        } catch (CharacterCodingException e) {
            throw new InvalidException("the payload or output is not valid UTF-8; read it with bytes()");
        }
    }

    /**
     * Decodes JSON. The types are records, enums, String, boolean, int, long, double and their wrappers, BigDecimal,
     * BigInteger, byte[] (Base64), UUID, Instant, OffsetDateTime, LocalDateTime, LocalDate and Duration (ISO 8601), and
     * List, Set and Map with String keys. Unknown fields are ignored, and missing ones are null.
     *
     * @throws InvalidException if the content does not match the type
     */
    public <T> T json(Class<T> type) {
        return JsonValues.decode(text(), type);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Content content && Arrays.equals(bytes, content.bytes);
    }

    @Override
    public int hashCode() {
        return Arrays.hashCode(bytes);
    }

    @Override
    public String toString() {
        return new String(bytes, StandardCharsets.UTF_8);
    }
}
