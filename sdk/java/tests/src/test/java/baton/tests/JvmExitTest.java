package baton.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;

import baton.Client;
import baton.ShardConfig;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Runs programs whose {@code main} starts some work and returns. */
@ExtendWith(BatonExtension.class)
class JvmExitTest {
    private Process program;

    enum Work {
        WORKER,
        SHARD_WORKER,
        CANDIDATE,
        LISTENING_CANDIDATE;

        AutoCloseable start(Client client) {
            return switch (this) {
                case WORKER -> client.queue("jobs").work(1, _ -> {});
                case SHARD_WORKER ->
                    client.shards("shards", ShardConfig.count(1)).work(shard -> shard.awaitStop(Support.LONG));
                case CANDIDATE -> client.election("leader").run("a", _ -> Support.sleepUntilInterrupted());
                case LISTENING_CANDIDATE -> client.election("leader").candidate("a", _ -> {});
            };
        }
    }

    /** Makes a call after {@code main} has returned, and then closes its work but not its client. */
    static final class Working {
        static void main(String[] args) throws Exception {
            Client client = Client.create(args[0]);
            Work kind = Work.valueOf(args[1]);
            // Neither work that has stopped before nor work that stops meanwhile may end the JVM.
            kind.start(client).close();
            AutoCloseable other = Work.WORKER.start(client);
            AutoCloseable work = kind.start(client);
            Thread main = Thread.currentThread();
            Thread.ofPlatform().daemon().start(new FutureTask<>(() -> {
                main.join();
                other.close();
                client.lock("later").run(_ -> System.out.println("alive"));
                work.close();
                return null;
            }));
        }
    }

    /** Closes nothing. */
    static final class Idle {
        static void main(String[] args) throws InterruptedException {
            Client client = Client.create(args[0]);
            client.lock("finished").run(_ -> {});
            client.lock("held").acquire();
            client.group("members").join("a", "");
            client.config("config/", _ -> {});
            client.kv().watch("key");
        }
    }

    /** Closes its client while the leader's callback ignores the interrupt. */
    static final class Hung {
        static void main(String[] args) {
            try (Client client = Client.builder()
                    .endpoints(args[0])
                    .closeTimeout(Duration.ZERO)
                    .build()) {
                CompletableFuture<Void> leading = new CompletableFuture<>();
                client.election("hung").run("a", _ -> {
                    leading.complete(null);
                    new CompletableFuture<Void>().join();
                });
                leading.join();
            }
        }
    }

    /** Returns the exit status. The output is small enough to wait in the pipe. */
    private int run(Class<?> main, BatonServer server, String argument) throws Exception {
        program = Support.java(main, server.url(), argument).start();
        return program.waitFor();
    }

    @AfterEach
    void kill() {
        program.destroyForcibly();
    }

    @ParameterizedTest
    @EnumSource
    void workKeepsTheJvmAliveUntilItIsClosed(Work work, BatonServer server) throws Exception {
        assertEquals(0, run(Working.class, server, work.name()));
        assertEquals(List.of("alive"), program.inputReader().readAllLines());
    }

    @Test
    void holdsMembershipsAndWatchesLetTheJvmExit(BatonServer server) throws Exception {
        assertEquals(0, run(Idle.class, server, ""));
    }

    @Test
    void aCallbackThatOutlastsTheCloseTimeoutLetsTheJvmExit(BatonServer server) throws Exception {
        assertEquals(0, run(Hung.class, server, ""));
    }
}
