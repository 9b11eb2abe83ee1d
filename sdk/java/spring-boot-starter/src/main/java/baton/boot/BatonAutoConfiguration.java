package baton.boot;

import baton.Client;
import baton.Hook;
import baton.PushMiddleware;
import baton.Worker;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.util.StringUtils;

/** Provides a {@link Client} from the {@code baton.*} properties, and orders its shutdown. */
@AutoConfiguration
@EnableConfigurationProperties(BatonProperties.class)
@Import(HealthConfiguration.class)
public class BatonAutoConfiguration {
    BatonAutoConfiguration() {}

    @Bean
    @ConditionalOnMissingBean
    Client batonClient(
            BatonProperties properties,
            ObjectProvider<SslBundles> bundles,
            ObjectProvider<Hook> hooks,
            ObjectProvider<PushMiddleware> pushMiddleware,
            ObjectProvider<Worker.Middleware> handlerMiddleware) {
        Client.Builder builder = Client.builder().environment(properties.variables());
        if (StringUtils.hasText(properties.sslBundle())) {
            builder.sslContext(
                    bundles.getObject().getBundle(properties.sslBundle()).createSslContext());
        }
        hooks.orderedStream().forEach(builder::hook);
        pushMiddleware.orderedStream().forEach(builder::pushMiddleware);
        handlerMiddleware.orderedStream().forEach(builder::handlerMiddleware);
        return builder.build();
    }

    @Bean
    ShutdownOrder batonShutdownOrder(ConfigurableApplicationContext context) {
        return new ShutdownOrder(context);
    }
}
