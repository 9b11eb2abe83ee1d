package baton.junit;

import baton.Client;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * Provides {@link BatonServer} and {@link Client} parameters to tests. Each test class has its own server, and each
 * parameter of type Client is a new client that is closed after the test.
 */
public final class BatonExtension implements ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(BatonExtension.class);

    /** Creates the extension. Register it with {@code @ExtendWith(BatonExtension.class)}. */
    public BatonExtension() {}

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return type == BatonServer.class || type == Client.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        ExtensionContext ofClass = context;
        while (ofClass.getTestMethod().isPresent()) {
            ofClass = ofClass.getParent().orElseThrow();
        }
        Resource stored = ofClass.getStore(NAMESPACE)
                .getOrComputeIfAbsent(BatonServer.class, key -> startServer(), Resource.class);
        BatonServer server = (BatonServer) stored.value();
        if (parameter.getParameter().getType() == BatonServer.class) {
            return server;
        }
        Client client = server.clientBuilder().build();
        context.getStore(NAMESPACE).put(client, new Resource(client, client::close));
        return client;
    }

    private static Resource startServer() {
        BatonServer server = BatonServer.start();
        return new Resource(server, server::close);
    }

    /** JUnit closes an AutoCloseable in its store since 5.13, and only a CloseableResource before that. */
    @SuppressWarnings("deprecation")
    private record Resource(Object value, Runnable closer)
            implements AutoCloseable, ExtensionContext.Store.CloseableResource {
        @Override
        public void close() {
            closer.run();
        }
    }
}
