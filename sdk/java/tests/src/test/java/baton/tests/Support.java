package baton.tests;

import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.junit.BatonServer;
import java.io.IOException;
import java.io.InputStream;
import java.net.Proxy;
import java.net.URI;
import java.net.URLConnection;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Waiting, threads and raw requests for the tests. A wait that never ends fails by the test's timeout. */
final class Support {
    static final Duration LONG = Duration.ofMinutes(1);
    static final Duration BRIEF = Duration.ofMillis(200);

    private Support() {}

    static void await(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) {
            Thread.sleep(10);
        }
    }

    static <T> FutureTask<T> inThread(Callable<T> work) {
        FutureTask<T> task = new FutureTask<>(work);
        new Thread(task).start();
        return task;
    }

    static void sleepUntilInterrupted() throws InterruptedException {
        new CountDownLatch(1).await();
    }

    /** Returns the command that runs a class of the tests in a JVM of its own. */
    static ProcessBuilder java(Class<?> main, String... arguments) {
        ProcessBuilder program = new ProcessBuilder(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1",
                "-cp",
                System.getProperty("java.class.path"),
                main.getName());
        program.command().addAll(List.of(arguments));
        return program;
    }

    /** Makes a call that the SDK has no method for. Single quotes in the body stand for double quotes. */
    static String post(BatonServer server, String path, String body) throws IOException {
        URLConnection connection = URI.create(server.url() + path).toURL().openConnection(Proxy.NO_PROXY);
        connection.setDoOutput(true);
        connection.setRequestProperty("Content-Type", "application/json");
        connection.getOutputStream().write(body.replace('\'', '"').getBytes(StandardCharsets.UTF_8));
        try (InputStream in = connection.getInputStream()) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8);
        }
    }

    /** Returns the number of holders and waiters of a lock. */
    static int queueLength(BatonServer server, String lock) throws IOException {
        return post(server, "/v1/line", "{'lock':'" + lock + "'}").split("fencing_token").length - 1;
    }

    /** Revokes the session in the first entry of a listing. */
    static void expireSession(BatonServer server, String path, String body) throws IOException {
        Matcher session = Pattern.compile("\"session\":\"(-?\\d+)\"").matcher(post(server, path, body));
        assertTrue(session.find());
        post(server, "/v3/lease/revoke", "{'ID':'" + session.group(1) + "'}");
    }
}
