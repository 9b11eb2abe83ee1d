package baton.boot;

import baton.Client;
import baton.Worker;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.annotation.Bean;

/** An application that {@code sdk/check-runtimes} runs on other releases of Spring Boot. It uses only common types. */
@EnableAutoConfiguration
class OtherRelease implements SmartLifecycle {
    private static final CompletableFuture<Void> STOPPED = new CompletableFuture<>();
    private static volatile boolean stoppedInOrder;

    @Bean
    Worker worker(Client client) {
        Worker worker = client.queue("mails").work(1, job -> {});
        new Thread(() -> await(worker)).start();
        return worker;
    }

    private static void await(Worker worker) {
        try {
            worker.await();
            STOPPED.complete(null);
        } catch (InterruptedException | ExecutionException e) {
            STOPPED.completeExceptionally(e);
        }
    }

    /** A phase that stops after the starter's, and before any bean is destroyed. */
    @Override
    public int getPhase() {
        return 0;
    }

    @Override
    public boolean isRunning() {
        return true;
    }

    @Override
    public void start() {}

    @Override
    public void stop() {
        STOPPED.orTimeout(20, TimeUnit.SECONDS).join();
        stoppedInOrder = true;
    }

    /** Fails unless the health indicator is up and the worker stops in the starter's phase. */
    public static void main(String[] args) throws ReflectiveOperationException {
        String status;
        try (ConfigurableApplicationContext context = SpringApplication.run(OtherRelease.class, args)) {
            Object indicator = context.getBean("batonHealthIndicator");
            status = indicator
                    .getClass()
                    .getInterfaces()[0]
                    .getMethod("health")
                    .invoke(indicator)
                    .toString();
        }
        System.out.println("Spring Boot " + SpringBootVersion.getVersion() + ": " + status);
        if (!status.startsWith("UP") || !stoppedInOrder) {
            throw new AssertionError("the indicator is not up, or the worker has not stopped in order");
        }
    }
}
