package baton.boot;

import static org.junit.jupiter.api.Assertions.assertEquals;

import baton.Client;
import baton.JobQueue;
import baton.QueuePolicy;
import baton.Worker;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.annotation.Bean;

/** Runs applications without a web server, each in a JVM of its own. */
@ExtendWith(BatonExtension.class)
class ApplicationTest {
    private Process application;

    @EnableAutoConfiguration
    static class Working {
        @Bean
        Worker worker(Client client) {
            Thread main = Thread.currentThread();
            return client.queue("mails").work(1, job -> {
                main.join();
                job.setOutput("sent");
            });
        }

        @Bean
        LaterPhase laterPhase(Worker worker) {
            return new LaterPhase(worker);
        }

        static void main(String[] args) {
            SpringApplication.run(Working.class, args);
        }
    }

    /** Stops after the starter's phase, and before any bean is destroyed. */
    record LaterPhase(Worker worker) implements SmartLifecycle {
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
            try {
                worker.await();
            } catch (InterruptedException | ExecutionException e) {
                throw new IllegalStateException(e);
            }
            System.out.println("the worker has stopped");
        }
    }

    @EnableAutoConfiguration
    static class Locking {
        static void main(String[] args) throws InterruptedException {
            var context = SpringApplication.run(Locking.class, args);
            context.getBean(Client.class).lock("finished").run(_ -> {});
            System.out.println(context.getBean("batonHealthIndicator", HealthIndicator.class)
                    .health()
                    .getStatus());
        }
    }

    /** Its worker is not a bean, so only the client's close stops it. */
    @EnableAutoConfiguration
    static class Closing {
        static void main(String[] args) {
            try (var context = SpringApplication.run(Closing.class, args)) {
                context.getBean(Client.class).queue("idle").work(1, _ -> {});
            }
        }
    }

    @EnableAutoConfiguration
    static class Failing {
        @Bean
        Worker worker(Client client) {
            client.queue("idle").work(1, _ -> {});
            System.out.println("working");
            throw new IllegalStateException("the bean is broken");
        }

        static void main(String[] args) {
            SpringApplication.run(Failing.class, args);
        }
    }

    private void start(Class<?> main, BatonServer server, boolean virtualThreads) throws IOException {
        application = new ProcessBuilder(
                        Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                        "-XX:TieredStopAtLevel=1",
                        "-cp",
                        System.getProperty("java.class.path"),
                        main.getName(),
                        "--baton.endpoints=" + server.url(),
                        "--spring.threads.virtual.enabled=" + virtualThreads,
                        "--spring.main.banner-mode=off",
                        "--logging.level.root=off")
                .start();
    }

    private void assertEnds(int status, String... output) throws Exception {
        assertEquals(status, application.waitFor());
        assertEquals(List.of(output), application.inputReader().readAllLines());
    }

    /** Returns the output of a job. The handler runs it only after the application's {@code main} has returned. */
    private static String runJob(Client client) throws InterruptedException {
        JobQueue queue = client.queue("mails");
        queue.setPolicy(new QueuePolicy().completedRetention(Duration.ofHours(1)));
        return queue.await(queue.push("x").id(), Duration.ofMinutes(1))
                .orElseThrow()
                .text();
    }

    @AfterEach
    void stop() throws InterruptedException {
        try {
            // After a kill, the next test's job could go to the dead worker's session.
            application.toHandle().destroy();
            application.waitFor();
        } finally {
            application.destroyForcibly();
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aWorkerKeepsTheApplicationRunning(boolean virtualThreads, BatonServer server, Client client) throws Exception {
        start(Working.class, server, virtualThreads);
        assertEquals(List.of("sent", "sent"), List.of(runJob(client), runJob(client)));
    }

    @Test
    void sigtermStopsAWorkerInTheStartersPhase(BatonServer server, Client client) throws Exception {
        start(Working.class, server, false);
        runJob(client);
        application.toHandle().destroy();
        assertEnds(128 + 15, "the worker has stopped");
    }

    @Test
    void anApplicationWithAHealthyClientAndNoWorkExits(BatonServer server) throws Exception {
        start(Locking.class, server, false);
        assertEnds(0, "UP");
    }

    @Test
    void anApplicationWhoseContextClosesExits(BatonServer server) throws Exception {
        start(Closing.class, server, false);
        assertEnds(0);
    }

    @Test
    void anApplicationThatFailsToStartExits(BatonServer server) throws Exception {
        start(Failing.class, server, false);
        assertEnds(1, "working");
    }
}
