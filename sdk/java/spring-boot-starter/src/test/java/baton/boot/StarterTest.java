package baton.boot;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Candidate;
import baton.Client;
import baton.Hook;
import baton.JobQueue;
import baton.PushMiddleware;
import baton.SessionState;
import baton.Worker;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.io.IOException;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

@ExtendWith(BatonExtension.class)
class StarterTest {
    private final AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();

    @AfterEach
    void close() {
        context.close();
    }

    private Client start(Map<String, Object> properties) {
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        context.register(BatonAutoConfiguration.class);
        context.refresh();
        return context.getBean(Client.class);
    }

    private Client start(BatonServer server) {
        return start(Map.of("baton.endpoints[0]", server.url()));
    }

    private Status health() {
        return context.getBean(HealthIndicator.class).health().getStatus();
    }

    @Test
    void propertiesConfigureTheClient(BatonServer server) {
        Client client = start(Map.of(
                "baton.endpoints", server.url(),
                "baton.label", "billing",
                "baton.ttl", "1m30s",
                "baton.stop-margin", "40s"));
        assertEquals("billing", client.label());
        Duration left = client.health(Duration.ofMinutes(1)).timeLeft();
        assertTrue(left.toSeconds() > 10 && left.toSeconds() <= 50, left::toString);
    }

    @Test
    void theGracePeriodHasAProperty() {
        start(Map.of("baton.session-grace", "1m"));
        assertEquals("1m", context.getBean(BatonProperties.class).variables().get("BATON_SESSION_GRACE"));
    }

    @Test
    void theEndpointOrderHasAProperty() {
        start(Map.of("baton.endpoint-order", "listed"));
        assertEquals(
                "listed", context.getBean(BatonProperties.class).variables().get("BATON_ENDPOINT_ORDER"));
    }

    @Test
    void thePropertiesDoNotPrintCredentials() {
        start(Map.of("baton.user", "a:secret", "baton.password", "secret", "baton.auth-jwt-token", "secret"));
        assertFalse(context.getBean(BatonProperties.class).toString().contains("secret"));
    }

    @Test
    void theApplicationsClientTakesPrecedence(Client own) {
        context.registerBean(Client.class, () -> own);
        assertSame(own, start(Map.of()));
    }

    @Test
    void hookBeansObserveTheClient(BatonServer server) throws Exception {
        CompletableFuture<SessionState> seen = new CompletableFuture<>();
        context.registerBean(Hook.class, () -> new Hook() {
            @Override
            public void onState(SessionState state) {
                seen.complete(state);
            }
        });
        start(server).lock("hooked").run(held -> {});
        assertEquals(SessionState.CONNECTED, seen.get());
    }

    @Test
    void middlewareBeansApplyToEveryPushAndWorker(BatonServer server) throws Exception {
        CompletableFuture<Map<String, String>> seen = new CompletableFuture<>();
        context.registerBean(PushMiddleware.class, () -> (queue, headers) -> headers.put("tenant", "a"));
        context.registerBean(Worker.Middleware.class, () -> (job, next) -> seen.complete(job.headers()));
        JobQueue queue = start(server).queue("wrapped");
        queue.push("x");
        queue.work(1, job -> {});
        assertEquals(Map.of("tenant", "a"), seen.get());
    }

    @Test
    void healthFollowsTheSession(BatonServer server) throws Exception {
        Client client = start(server);
        client.lock("healthy").run(held -> {});
        assertEquals(Status.UP, health());
        client.close();
        assertEquals(Status.DOWN, health());
    }

    @Test
    void healthReportsAFailingCandidateUntilItCampaignsAgain(BatonServer server) throws Exception {
        Client client = start(server);
        AtomicBoolean broken = new AtomicBoolean(true);
        client.election("failing").run("", term -> {
            if (broken.get()) {
                throw new IOException("the database is down");
            }
            Thread.sleep(Long.MAX_VALUE);
        });
        Health report = context.getBean(HealthIndicator.class).health();
        while (!String.valueOf(report.getDetails().get("error")).contains("the database is down")) {
            Thread.sleep(10);
            report = context.getBean(HealthIndicator.class).health();
        }
        assertEquals(Status.DOWN, report.getStatus());
        broken.set(false);
        while (!health().equals(Status.UP)) {
            Thread.sleep(10);
        }
    }

    @Test
    void aSchedulerThatIsDeclaredFirstFinishesBeforeTheClientCloses(BatonServer server) throws Exception {
        CountDownLatch draining = new CountDownLatch(1);
        @SuppressWarnings("serial")
        ThreadPoolTaskScheduler scheduler = new ThreadPoolTaskScheduler() {
            @Override
            public void shutdown() {
                draining.countDown();
                super.shutdown();
            }
        };
        scheduler.setWaitForTasksToCompleteOnShutdown(true);
        scheduler.setAwaitTerminationSeconds(60);
        context.registerBean("scheduler", ThreadPoolTaskScheduler.class, () -> scheduler);
        Client client = start(server);
        Future<Long> task = scheduler.submit(() -> {
            draining.await();
            return client.lock("late").call(held -> held.token());
        });
        context.close();
        assertTrue(task.get() > 0);
    }

    @Test
    void aCandidateBeanStopsBeforeTheSchedulerThatItUses(BatonServer server) throws Exception {
        ThreadPoolTaskScheduler scheduler = new ThreadPoolTaskScheduler();
        scheduler.setAcceptTasksAfterContextClose(true);
        context.registerBean("scheduler", ThreadPoolTaskScheduler.class, () -> scheduler);
        Client client = start(server);
        CountDownLatch leading = new CountDownLatch(1);
        CompletableFuture<Boolean> running = new CompletableFuture<>();
        Candidate candidate = client.election("leader").run("", term -> {
            try {
                leading.countDown();
                Thread.sleep(Long.MAX_VALUE);
            } finally {
                running.complete(!scheduler.getScheduledExecutor().isShutdown());
            }
        });
        context.getBeanFactory().registerSingleton("candidate", candidate);
        leading.await();
        context.close();
        assertTrue(running.get());
    }

    @Test
    void theClientClosesBeforeUnrelatedBeansAreDestroyed(BatonServer server) {
        Client client = start(server);
        CompletableFuture<SessionState> seen = new CompletableFuture<>();
        context.registerBean("database", DisposableBean.class, () -> () -> seen.complete(client.state()));
        context.getBean("database");
        context.close();
        assertEquals(SessionState.CLOSED, seen.getNow(null));
    }
}
