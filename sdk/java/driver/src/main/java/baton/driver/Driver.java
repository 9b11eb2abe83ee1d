package baton.driver;

import baton.Acquirable;
import baton.BatonException;
import baton.Candidate;
import baton.Client;
import baton.Election;
import baton.Grant;
import baton.Hold;
import baton.Job;
import baton.KeyValue;
import baton.KeyWatch;
import baton.LostException;
import baton.Names;
import baton.Shard;
import baton.ShardConfig;
import baton.ShardOwners;
import baton.ShardWorker;
import baton.Watch;
import baton.Worker;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/** Executes the conformance runner's commands through the public API. The protocol is in sdk/conformance. */
public final class Driver {
    private final Client client;
    private final CompletableFuture<Void> closed = new CompletableFuture<>();
    private final AtomicInteger lastWork = new AtomicInteger();
    private final Map<Integer, Work> works = new ConcurrentHashMap<>();
    /** The {@code acquire} command of each bare hold. */
    private final Map<Integer, Command> acquires = new ConcurrentHashMap<>();

    /** The error of each work's last failed {@code put} or {@code nest}. */
    private final Map<Integer, BatonException> lastErrors = new ConcurrentHashMap<>();

    private final Map<Integer, Candidate> candidates = new ConcurrentHashMap<>();
    private final Map<Integer, CompletableFuture<Void>> cancellations = new ConcurrentHashMap<>();

    /** A hold, a job or a shard, and the commands that must run in its thread. */
    private record Work(int number, Object subject, BlockingQueue<Command> inbox) {}

    private static final class FailedException extends RuntimeException {
        private static final long serialVersionUID = 1L;

        FailedException(String message) {
            super(message);
        }
    }

    private interface Step {
        void run() throws Exception;
    }

    private Driver(Client client) {
        this.client = client;
    }

    /** Serves commands until the end of standard input. */
    public static void main(String[] args) throws IOException {
        Command startup = new Command(Map.of());
        Driver driver;
        try {
            driver = new Driver(Client.create());
        } catch (BatonException e) {
            startup.emitError("ready", e);
            return;
        }
        startup.emit("ready");
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            driver.dispatch(Command.parse(line));
        }
        Runtime.getRuntime().halt(0);
    }

    private void dispatch(Command command) {
        switch (command.text("op")) {
            case "stats" -> command.emit("done", "tasks", Thread.activeCount());
            case "shard_of" ->
                command.emit("done", "shard", ShardOwners.shardOf(command.text("key"), command.number("count")));
            case "name" -> command.emit("done", "name", Names.of(command.texts("parts")));
            case "owner_of" -> respond(command, () -> findOwner(command));
            case "step" ->
                command.emit("done", "signalled", hold(command).whenLost().isDone());
            case "candidate" -> complete(command, () -> startCandidate(command));
            case "leader" -> respond(command, () -> findLeader(command));
            case "push" -> respond(command, () -> Jobs.push(client, command));
            case "nest" -> work(command).inbox().add(command);
            case "resume" -> {
                if (acquires.containsKey(command.number("work"))) {
                    new Thread(() -> resumeBare(command)).start();
                } else {
                    work(command).inbox().add(command);
                }
            }
            case "finish" -> complete(command, () -> work(command).inbox().add(command));
            case "cancel" ->
                complete(command, () -> cancellation(command.number("target")).complete(null));
            default -> new Thread(() -> complete(command, () -> execute(command.text("op"), command))).start();
        }
    }

    /** Runs a call whose {@code done} event has fields. */
    private static void respond(Command command, Supplier<Object[]> call) {
        Runnable step = () -> {
            try {
                command.emit("done", call.get());
            } catch (BatonException e) {
                command.emitError("done", e);
            }
        };
        new Thread(step).start();
    }

    private static void complete(Command command, Step step) {
        try {
            step.run();
            command.emit("done");
        } catch (Exception e) {
            command.emitError("done", e instanceof ExecutionException ? e.getCause() : e);
        }
    }

    private void execute(String op, Command command) throws Exception {
        String name = command.text("name");
        switch (op) {
            case "lock" -> lock(command);
            case "acquire" -> acquire(command);
            case "release" -> hold(command).close();
            case "check" -> {
                Thread.sleep(command.millis("stall_ms").orElse(Duration.ZERO).toMillis());
                if (work(command).subject() instanceof Shard shard) {
                    shard.check();
                } else {
                    ((Grant) work(command).subject()).check();
                }
            }
            case "put" -> put(command);
            case "push" -> Jobs.push(client, command);
            case "lead" ->
                client.election(name)
                        .run(command.text("value"), term -> perform(command, term))
                        .await();
            case "observe" -> observe(command);
            case "config" ->
                keepOpen(client.config(command.text("prefix"), values -> command.emit("config", "values", values)));
            case "watch" -> watch(command);
            case "wait" -> client.queue(command.text("queue")).await(command.text("job"), Duration.ofDays(365));
            case "work" -> runWorker(command);
            case "shards" -> runShardWorker(command);
            case "close" -> {
                client.close();
                closed.complete(null);
            }
            case "health" ->
                client.health().error().ifPresent(error -> {
                    throw error;
                });
            case "fork" -> fork(command.flag("linger"));
            default -> throw new IllegalArgumentException("unknown op " + op);
        }
    }

    private void acquire(Command command) throws InterruptedException {
        Acquirable resource = client.lock(command.text("name"));
        if (command.flag("election")) {
            Election election = client.election(command.text("name"));
            if (command.text("priority") != null) {
                election = election.priority(command.number("priority"));
            }
            resource = election.campaign(command.text("value"));
        }
        Hold hold = resource.detached().acquire();
        int number = begin(command, hold).number();
        acquires.put(number, command);
        watchBare(hold, number);
    }

    private void startCandidate(Command command) {
        AtomicInteger latest = new AtomicInteger();
        Candidate candidate = client.election(command.text("name")).candidate(command.text("value"), (leads, term) -> {
            if (leads) {
                latest.set(begin(command, term).number());
            } else {
                command.emit("stopped", "work", latest.get());
            }
            try {
                serve(works.get(latest.get()), () -> {});
            } catch (InterruptedException e) {
                throw new IllegalArgumentException("a listener cannot end with the outcome stop", e);
            }
        });
        candidates.put(command.number("id"), candidate);
    }

    private Object[] findLeader(Command command) {
        Candidate candidate = candidates.get(command.number("target"));
        List<Object> fields = new ArrayList<>();
        candidate
                .leader()
                .ifPresent(leader ->
                        fields.addAll(List.of("token", Long.toString(leader.token()), "value", leader.value())));
        fields.addAll(List.of("leads", candidate.isLeader()));
        return fields.toArray();
    }

    private void watchBare(Hold hold, int number) {
        Command acquire = acquires.get(number);
        if (acquire.flag("watch")) {
            hold.whenLost().thenRun(() -> acquire.emit("signal", "work", number));
        }
    }

    private void resumeBare(Command command) {
        if (resume(command)) {
            watchBare(hold(command), command.number("work"));
        }
    }

    /** Returns whether the hold is valid again. */
    private boolean resume(Command command) {
        try {
            hold(command).resume();
            command.emit("done", "token", Long.toString(hold(command).token()));
            return true;
        } catch (LostException | InterruptedException e) {
            command.emitError("done", e);
            return false;
        }
    }

    private void lock(Command command) throws InterruptedException {
        cancellation(command.number("id")).thenRun(Thread.currentThread()::interrupt);
        String name = command.text("name");
        Acquirable lock = command.flag("shared") ? client.lock(name).shared() : client.lock(name);
        if (command.text("limit") != null) {
            lock = client.semaphore(name, command.number("limit"));
        }
        if (command.flag("background_release")) {
            lock = lock.backgroundRelease();
        }
        Optional<Duration> timeout = command.flag("try") ? Optional.of(Duration.ZERO) : command.millis("timeout_ms");
        if (command.flag("blind")) {
            try (Hold hold = timeout.isPresent() ? lock.acquire(timeout.get()) : lock.acquire()) {
                perform(command, hold);
            }
        } else if (timeout.isPresent()) {
            lock.run(timeout.get(), hold -> perform(command, hold));
        } else {
            lock.run(hold -> perform(command, hold));
        }
        for (String next : command.text("then") == null ? new String[0] : command.texts("then")) {
            client.lock(next).backgroundRelease().run(hold -> {});
        }
    }

    private void put(Command command) {
        try {
            if (work(command).subject() instanceof Shard shard) {
                shard.put(command.text("key"), command.text("value"));
            } else {
                hold(command).put(command.text("key"), command.text("value"));
            }
        } catch (BatonException e) {
            lastErrors.put(command.number("work"), e);
            throw e;
        }
    }

    private void nest(Command command) throws Exception {
        try {
            if (command.text("run") == null) {
                client.lock(command.text("name")).run(hold -> {});
            } else {
                execute(command.text("run"), command);
            }
        } catch (BatonException e) {
            lastErrors.put(command.number("work"), e);
            throw e;
        }
    }

    private void observe(Command command) {
        Watch<?> watch = client.election(command.text("name"))
                .observe(current -> current.ifPresentOrElse(
                        leader ->
                                command.emit("leader", "token", Long.toString(leader.token()), "value", leader.value()),
                        () -> command.emit("leader")));
        keepOpen(watch);
    }

    private void watch(Command command) throws InterruptedException {
        try (KeyWatch watch = client.kv().watchPrefix(command.text("prefix"), command.number("revision"))) {
            while (true) {
                KeyValue kv = watch.take().kv();
                command.emit("change", "key", kv.key(), "value", kv.text(), "revision", Long.toString(kv.revision()));
            }
        }
    }

    private void keepOpen(Watch<?> watch) {
        closed.join();
        watch.close();
    }

    private void runWorker(Command command) throws InterruptedException, ExecutionException {
        Worker.Builder builder = client.worker();
        for (String queue : command.text("queue").split(",")) {
            builder.queue(queue, 1);
        }
        Worker worker = builder.concurrency(command.number("concurrency"))
                .grace(command.millis("grace_ms").orElseThrow())
                .onError(error -> command.emitError("error", error))
                .start(job -> perform(command, job));
        cancellation(command.number("id")).thenRun(worker::stop);
        worker.await();
    }

    private void runShardWorker(Command command) throws InterruptedException, ExecutionException {
        ShardWorker worker = client.shards(command.text("group"), ShardConfig.count(command.number("count")))
                .worker()
                .id(command.text("worker"))
                .address(command.text("address"))
                .start(shard -> own(command, shard));
        cancellation(command.number("id")).thenRun(() -> new Thread(worker::close).start());
        worker.await();
    }

    /** Runs a shard's handler. A handoff does not interrupt it, so another thread waits for the signal. */
    private void own(Command command, Shard shard) throws InterruptedException {
        Work work = begin(command, shard, shard.token(), "shard", shard.id());
        CompletableFuture<Void> interrupted = new CompletableFuture<>();
        Thread reporter = new Thread(() -> {
            try {
                if (shard.awaitStop(Duration.ofDays(1)) && !Thread.interrupted()) {
                    command.emit("signal", "work", work.number());
                    interrupted.thenRun(() -> command.emit("lost", "work", work.number()));
                }
            } catch (InterruptedException e) {
                // The work has ended.
            }
        });
        reporter.start();
        try {
            serve(work, () -> interrupted.complete(null));
        } finally {
            reporter.interrupt();
        }
    }

    private Object[] findOwner(Command command) {
        return client.shards(command.text("group"))
                .ownerOf(command.text("key"))
                .map(owner -> new Object[] {
                    "shard", owner.shard(),
                    "worker", owner.worker(),
                    "address", owner.address(),
                    "token", Long.toString(owner.token())
                })
                .orElse(new Object[0]);
    }

    private static void fork(boolean linger) throws IOException, InterruptedException {
        if (linger) {
            new ProcessBuilder("sleep", "120").start();
        } else {
            new ProcessBuilder("true").start().waitFor();
        }
    }

    private Work begin(Command command, Grant grant) {
        return grant instanceof Job job
                ? begin(command, job, job.token(), Jobs.describe(job))
                : begin(command, grant, grant.token());
    }

    private Work begin(Command command, Object subject, long token, Object... details) {
        Work work = new Work(lastWork.incrementAndGet(), subject, new LinkedBlockingQueue<>());
        works.put(work.number(), work);
        List<Object> fields = new ArrayList<>(List.of("work", work.number(), "token", Long.toString(token)));
        fields.addAll(List.of(details));
        command.emit("started", fields.toArray());
        return work;
    }

    /** Runs the body of a block, a term or a job. */
    private void perform(Command command, Grant grant) throws InterruptedException {
        Work work = begin(command, grant);
        serve(work, () -> command.emit("signal", "work", work.number()));
    }

    /** Serves a work's commands until {@code finish}, and reports the first interrupt since the last resumption. */
    private void serve(Work work, Runnable onInterrupt) throws InterruptedException {
        boolean signalled = false;
        Command next = null;
        while (next == null || !next.text("op").equals("finish")) {
            try {
                Command received = work.inbox().take();
                if (received.text("op").equals("nest")) {
                    complete(received, () -> nest(received));
                } else if (received.text("op").equals("resume") && resume(received)) {
                    signalled = false;
                }
                next = received;
            } catch (InterruptedException e) {
                if (!signalled) {
                    onInterrupt.run();
                }
                signalled = true;
            }
        }
        if (work.subject() instanceof Job job) {
            Jobs.conclude(job, next);
        }
        switch (next.text("outcome")) {
            case "fail" -> throw new FailedException(Jobs.message(next));
            case "rethrow" -> throw lastErrors.get(work.number());
            case "wrap" -> throw new CompletionException(lastErrors.get(work.number()));
            case "stop" -> throw new InterruptedException();
            default -> {}
        }
    }

    private Work work(Command command) {
        return works.get(command.number("work"));
    }

    private Hold hold(Command command) {
        return (Hold) work(command).subject();
    }

    private CompletableFuture<Void> cancellation(int id) {
        return cancellations.computeIfAbsent(id, key -> new CompletableFuture<>());
    }
}
