package baton;

import java.util.Map;
import java.util.Objects;

/**
 * One process of a service.
 *
 * @param address where clients reach the instance, such as {@code 10.0.0.7:8080}
 * @param id ID within the service; a new registration with the same ID replaces the old one
 * @param weight load-balancing weight, relative to the other instances
 * @param status whether the instance accepts requests
 * @param metadata attributes such as a zone or a version
 */
public record Instance(String address, String id, int weight, Status status, Map<String, String> metadata) {
    /** Whether an instance accepts requests. */
    public enum Status {
        /** Accepts requests. */
        READY,
        /** Finishes its requests and accepts no new ones. */
        DRAINING,
        /** Currently unable to serve requests. */
        FAILING
    }

    /** Copies the metadata. */
    public Instance {
        Objects.requireNonNull(address, "address");
        Objects.requireNonNull(id, "id");
        Objects.requireNonNull(status, "status");
        metadata = Map.copyOf(metadata);
    }

    /** Returns a ready instance of weight 1, whose ID is its address. */
    public static Instance at(String address) {
        return new Instance(address, address, 1, Status.READY, Map.of());
    }

    /** Returns a copy with another ID. */
    public Instance withId(String newId) {
        return new Instance(address, newId, weight, status, metadata);
    }

    /** Returns a copy with another weight. */
    public Instance withWeight(int newWeight) {
        return new Instance(address, id, newWeight, status, metadata);
    }

    /** Returns a copy with another status. */
    public Instance withStatus(Status newStatus) {
        return new Instance(address, id, weight, newStatus, metadata);
    }

    /** Returns a copy with other metadata. */
    public Instance withMetadata(Map<String, String> newMetadata) {
        return new Instance(address, id, weight, status, newMetadata);
    }

    static Instance from(Json json) {
        return new Instance(
                json.text("address"),
                json.text("id"),
                json.has("weight") ? (int) Math.min(Integer.MAX_VALUE, json.number("weight")) : 1,
                json.has("status") ? json.choice("status", Status.FAILING) : Status.READY,
                json.textMap("metadata"));
    }

    Json toJson() {
        return Json.of("address", address)
                .with("id", id)
                .with("weight", weight)
                .with("status", status.name())
                .with("metadata", metadata);
    }
}
