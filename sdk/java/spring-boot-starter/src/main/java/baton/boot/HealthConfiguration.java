package baton.boot;

import baton.Client;
import java.util.Map;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.CompositeHealthContributor;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthContributor;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Reports {@link Client#health} to Actuator. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(ConditionalOnEnabledHealthIndicator.class)
class HealthConfiguration {
    @Bean
    @ConditionalOnEnabledHealthIndicator("baton")
    @ConditionalOnMissingBean(name = "batonHealthIndicator")
    HealthContributor batonHealthIndicator(Map<String, Client> clients) {
        return clients.size() == 1
                ? new Indicator(clients.values().iterator().next())
                : CompositeHealthContributor.fromMap(clients, Indicator::new);
    }

    private record Indicator(Client client) implements HealthIndicator {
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
}
