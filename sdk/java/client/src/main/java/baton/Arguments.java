package baton;

import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.TimeUnit;

/** Validation and conversion of arguments. The server validates names. */
final class Arguments {
    private static final int MAX_DESCRIPTION_LENGTH = 1000;

    private Arguments() {}

    static int positive(String name, int value) {
        return (int) positive(name, (long) value);
    }

    static long positive(String name, long value) {
        if (value < 1) {
            throw new InvalidException("invalid " + name + " " + value + ": must be at least 1");
        }
        return value;
    }

    /** Returns a duration in milliseconds, rounded up. */
    static long millis(String name, Duration value) {
        if (value.isNegative()) {
            throw new InvalidException("invalid " + name + " " + value + ": must not be negative");
        }
        long nanos = TimeUnit.NANOSECONDS.convert(value);
        return nanos / 1_000_000 + (nanos % 1_000_000 == 0 ? 0 : 1);
    }

    /** Like {@link #millis}, for a field of the protocol that has 32 bits and in which 0 selects a default. */
    static long positiveMillis(String name, Duration value) {
        if (value.isNegative() || value.isZero() || value.compareTo(Duration.ofDays(49)) > 0) {
            throw new InvalidException("invalid " + name + " " + value + ": must be positive and at most 49 days");
        }
        return millis(name, value);
    }

    /** Truncates an error or a message to the length that the server stores. */
    static String description(String text) {
        return wellFormed(text.substring(0, Math.min(text.length(), MAX_DESCRIPTION_LENGTH)));
    }

    /** Replaces unpaired surrogates, which the server would refuse. */
    static String wellFormed(String text) {
        return new String(text.getBytes(StandardCharsets.UTF_8), StandardCharsets.UTF_8);
    }

    /** Encodes text. String.getBytes would replace an unpaired surrogate with "?", and so merge distinct names. */
    static byte[] utf8(String text) {
        for (int i = 0; i < text.length(); i++) {
            if (Character.isSurrogate(text.charAt(i))) {
                return strictUtf8(text);
            }
        }
        return text.getBytes(StandardCharsets.UTF_8);
    }

    private static byte[] strictUtf8(String text) {
        try {
            ByteBuffer encoded = StandardCharsets.UTF_8.newEncoder().encode(CharBuffer.wrap(text));
            return Arrays.copyOf(encoded.array(), encoded.limit());
        } catch (CharacterCodingException e) {
            throw new InvalidException("invalid text: a name, key or value must not contain an unpaired surrogate");
        }
    }
}
