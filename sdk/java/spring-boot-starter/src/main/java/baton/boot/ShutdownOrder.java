package baton.boot;

import baton.Candidate;
import baton.Client;
import baton.ShardWorker;
import baton.Worker;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.stream.Stream;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.boot.web.server.context.WebServerApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.scheduling.TaskScheduler;

/**
 * Orders a context's shutdown: candidates and workers stop while the web server drains, then the executors finish, then
 * the client closes, and then the beans that do not depend on any of these are destroyed.
 */
final class ShutdownOrder implements SmartLifecycle {
    private static final String FIRST_DESTROYED = ShutdownOrder.class.getName() + ".first";

    private final ConfigurableApplicationContext context;
    private final ConfigurableListableBeanFactory beans;

    ShutdownOrder(ConfigurableApplicationContext context) {
        this.context = context;
        beans = context.getBeanFactory();
    }

    @Override
    public int getPhase() {
        return WebServerApplicationContext.GRACEFUL_SHUTDOWN_PHASE;
    }

    /** Always true, because Spring stops only what is running. */
    @Override
    public boolean isRunning() {
        return true;
    }

    @Override
    public void start() {}

    @Override
    public void stop() {
        stop(() -> {});
    }

    @Override
    public void stop(Runnable done) {
        // A context that is only stopped can be restarted, but a candidate or worker cannot.
        if (!context.isClosed()) {
            done.run();
            return;
        }
        orderDestruction();
        CompletableFuture<?>[] stopping = singletons(Candidate.class, Worker.class, ShardWorker.class)
                .map(name -> closeInBackground(name, beans.getBean(name, AutoCloseable.class)))
                .toArray(CompletableFuture<?>[]::new);
        CompletableFuture.allOf(stopping).whenComplete((result, failure) -> done.run());
    }

    /**
     * An executor that waits for its tasks does so when it is destroyed, after all lifecycle phases. Spring destroys
     * the bean that was registered last first, and before that its dependents, in the order of their registration.
     */
    private void orderDestruction() {
        if (beans instanceof DefaultSingletonBeanRegistry registry) {
            registry.registerDisposableBean(FIRST_DESTROYED, () -> {});
            singletons(TaskScheduler.class, Executor.class, Client.class)
                    .forEach(name -> registry.registerDependentBean(FIRST_DESTROYED, name));
        }
    }

    /** Returns the names of the existing beans of these types. */
    private Stream<String> singletons(Class<?>... types) {
        return Stream.of(types)
                .flatMap(type -> Stream.of(beans.getBeanNamesForType(type, false, false)))
                .filter(beans::containsSingleton);
    }

    private static CompletableFuture<Void> closeInBackground(String name, AutoCloseable loop) {
        Runnable close = () -> {
            try {
                loop.close();
            } catch (Exception e) {
                System.getLogger("baton").log(System.Logger.Level.WARNING, "cannot stop bean \"" + name + "\"", e);
            }
        };
        return CompletableFuture.runAsync(close, task -> new Thread(task, "baton-stop-" + name).start());
    }
}
