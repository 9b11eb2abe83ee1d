package baton.boot;

import baton.Health;
import java.util.LinkedHashMap;
import java.util.Map;

/** The details of the health indicator, for either release of Spring Boot. */
final class HealthDetails {
    private HealthDetails() {}

    static Map<String, Object> of(Health health) {
        Map<String, Object> details = new LinkedHashMap<>();
        health.error().ifPresent(error -> details.put("error", error.getMessage()));
        details.put("state", health.state());
        details.put("timeLeft", health.timeLeft().toString());
        return details;
    }
}
