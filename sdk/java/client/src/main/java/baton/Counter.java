package baton;

/** An atomic counter, which starts at 0. */
public final class Counter {
    private final Transport transport;
    private final String name;

    Counter(Transport transport, String name) {
        this.transport = transport;
        this.name = name;
    }

    /** Adds an amount, which may be negative, and returns the new value. */
    public long add(long amount) {
        return transport
                .write("/v1/counter", Json.of("counter", name).with("add", amount))
                .number("value");
    }

    /** Returns the current value. */
    public long get() {
        return transport.read("/v1/counter", Json.of("counter", name)).number("value");
    }
}
