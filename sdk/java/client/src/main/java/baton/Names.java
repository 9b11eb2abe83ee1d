package baton;

/** Converts arbitrary strings to names. */
public final class Names {
    private Names() {}

    /**
     * Returns a non-empty name without slashes. Distinct inputs give distinct names, so their locks are independent,
     * whereas a holder of the lock {@code orders/42} blocks the lock {@code orders}.
     */
    public static String escape(String text) {
        StringBuilder name = new StringBuilder();
        text.codePoints().forEach(c -> {
            if (c == '%' || c == '/' || c < ' ') {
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
