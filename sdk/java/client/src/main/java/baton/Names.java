package baton;

import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Converts arbitrary strings to names. */
public final class Names {
    private Names() {}

    /**
     * Builds a name from arbitrary strings, such as a URL. The name is valid for every recipe, and is the same in all
     * of Baton's clients. Different parts give independent names, whereas a holder of the lock {@code docs/intro}
     * blocks the lock {@code docs}.
     */
    public static String of(String... parts) {
        String name = Stream.of(parts).map(part -> encode(part, "%/:+")).collect(Collectors.joining(":"));
        return name.equals("baton.recipes") ? "baton%2Erecipes" : name.replaceFirst("^-", "%2D");
    }

    /**
     * Returns a non-empty name without slashes. Distinct inputs give distinct names. Prefer {@link #of}, which the
     * other languages have too, for new names: the two results differ for some inputs, such as those with a colon.
     */
    public static String escape(String text) {
        return encode(text, "%/");
    }

    private static String encode(String text, String reserved) {
        StringBuilder name = new StringBuilder();
        text.codePoints().forEach(c -> {
            if (c < ' ' || reserved.indexOf(c) >= 0) {
                name.append(String.format("%%%02X", c));
            } else if (Character.getType(c) == Character.SURROGATE) {
                name.append(String.format("%%u%04X", c));
            } else {
                name.appendCodePoint(c);
            }
        });
        return name.isEmpty() ? "%" : name.toString();
    }
}
