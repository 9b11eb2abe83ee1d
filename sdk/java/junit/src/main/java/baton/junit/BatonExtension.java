package baton.junit;

import baton.Client;
import java.lang.reflect.Method;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * Provides {@link BatonServer} and {@link Client} parameters to tests. Each test class has its own server, and each
 * parameter of type Client is a new client that is closed after the test. The holds that it still has are released.
 *
 * <p>A test with a {@link BatonCluster} parameter gets a new three-member cluster, to which its clients connect.
 */
public final class BatonExtension implements ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(BatonExtension.class);

    /** Creates the extension. Register it with {@code @ExtendWith(BatonExtension.class)}. */
    public BatonExtension() {}

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return type == BatonServer.class || type == BatonCluster.class || type == Client.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        BatonServer server = serverFor(parameter, context);
        if (parameter.getParameter().getType() != Client.class) {
            return server;
        }
        Client client = server.clientBuilder().build();
        AutoCloseable closer = () -> close(client, server);
        context.getStore(NAMESPACE).put(client, closer);
        return client;
    }

    private static BatonServer serverFor(ParameterContext parameter, ExtensionContext context) {
        List<Class<?>> types = List.of(parameter.getDeclaringExecutable().getParameterTypes());
        // A setup method may have asked for the cluster.
        if (types.contains(BatonCluster.class) || context.getStore(NAMESPACE).get(BatonCluster.class) != null) {
            return startOnce(context, BatonCluster.class, BatonCluster::start);
        }
        ExtensionContext ofClass = context;
        while (ofClass.getTestMethod().isPresent()) {
            ofClass = ofClass.getParent().orElseThrow();
        }
        return startOnce(ofClass, BatonServer.class, BatonServer::start);
    }

    private static BatonServer startOnce(ExtensionContext scope, Class<?> type, Supplier<BatonServer> start) {
        return scope.getStore(NAMESPACE).computeIfAbsent(type, _ -> start.get(), BatonServer.class);
    }

    private static void close(Client client, BatonServer server) throws ReflectiveOperationException {
        try (client) {
            // The holds would otherwise delay the next test until they expire.
            Method forgetBareHolds = Client.class.getDeclaredMethod("forgetBareHolds");
            forgetBareHolds.setAccessible(true);
            forgetBareHolds.invoke(client);
            // A client that cannot reach a quorum would wait for its timeouts.
            if (server instanceof BatonCluster cluster) {
                cluster.heal();
            }
        }
    }
}
