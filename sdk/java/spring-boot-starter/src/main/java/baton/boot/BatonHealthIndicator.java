package baton.boot;

import baton.Client;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;

/** Reports {@link Client#health} to Actuator. */
record BatonHealthIndicator(Client client) implements HealthIndicator {
    @Override
    public Health health() {
        baton.Health session = client.health();
        Health.Builder health = session.healthy() ? Health.up() : Health.down();
        session.error().ifPresent(error -> health.withDetail("error", error.getMessage()));
        return health.withDetail("state", session.state())
                .withDetail("timeLeft", session.timeLeft().toString())
                .build();
    }
}
