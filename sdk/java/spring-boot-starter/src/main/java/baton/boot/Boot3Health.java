package baton.boot;

import baton.Client;
import java.util.Map;
import org.springframework.boot.actuate.autoconfigure.health.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.actuate.health.CompositeHealthContributor;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthContributor;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Reports {@link Client#health} to Spring Boot 3. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(ConditionalOnEnabledHealthIndicator.class)
class Boot3Health {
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
            return (session.healthy() ? Health.up() : Health.down())
                    .withDetails(HealthDetails.of(session))
                    .build();
        }
    }
}
