package baton;

/** The order in which a client tries its endpoints, and the addresses of each endpoint's name. */
public enum EndpointOrder {
    /** A random order for each client, which spreads clients over the members. */
    RANDOM,
    /** The given order, and the resolver's order of addresses. */
    LISTED
}
