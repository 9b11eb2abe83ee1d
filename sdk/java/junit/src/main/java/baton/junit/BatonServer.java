package baton.junit;

import baton.Client;
import baton.Hold;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * A real single-member cluster for tests, with temporary data and a free port. It runs {@code batond --dev} from
 * {@code BATON_BATOND} or the PATH, and exits with this JVM. This class does not need JUnit.
 */
public sealed class BatonServer implements AutoCloseable permits BatonCluster {
    private static final int TIMEOUT_SECONDS = 60;

    private final Process process;
    private final String url;

    /** Starts a server with further flags for batond, and waits until it is ready. */
    public static BatonServer start(String... flags) {
        return new BatonServer(binary(), List.of(flags));
    }

    static String binary() {
        String configured = System.getenv().getOrDefault("BATON_BATOND", "");
        return configured.isEmpty() ? "batond" : configured;
    }

    BatonServer(String binary, List<String> flags) {
        List<String> command = new ArrayList<>(List.of(binary, "--dev"));
        command.addAll(flags);
        try {
            process = new ProcessBuilder(command).start();
        } catch (IOException e) {
            throw new IllegalStateException(
                    "cannot run \"" + binary + "\": unpack batond from a release's baton-*-linux-*.tar.gz"
                            + " (see Baton's docs/install.md) into a directory on the PATH, or set"
                            + " BATON_BATOND to its path in the environment of Maven or Gradle",
                    e);
        }
        // Unlike an inherited descriptor, System.err is captured by test runners.
        inBackground(() -> process.getErrorStream().transferTo(System.err));
        url = readLine();
        if (url == null || !url.startsWith("http")) {
            stop(process);
            throw new IllegalStateException(String.join(" ", command) + " did not start; see its standard error");
        }
    }

    private static <T> FutureTask<T> inBackground(Callable<T> read) {
        FutureTask<T> task = new FutureTask<>(read);
        Thread reader = new Thread(task, "batond-output");
        reader.setDaemon(true);
        reader.start();
        return task;
    }

    final String readLine() {
        FutureTask<String> line = inBackground(process.inputReader()::readLine);
        try {
            return line.get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return null;
        } catch (ExecutionException | TimeoutException e) {
            return null;
        }
    }

    /** Returns the client URL. A cluster's URLs are separated by commas, as in BATON_ENDPOINTS. */
    public String url() {
        return url;
    }

    /** Returns a builder for a client of this server, which ignores the environment's settings. */
    public Client.Builder clientBuilder() {
        return Client.builder().environment(Map.of()).endpoints(url);
    }

    /** Takes a hold away as an operator would, to test how code handles a loss. Returns once the holder knows. */
    public void revoke(Hold hold) {
        hold.forceRelease();
        hold.whenLost().copy().orTimeout(TIMEOUT_SECONDS, TimeUnit.SECONDS).join();
    }

    /** Stops the server, which removes its data. */
    @Override
    public void close() {
        stop(process);
    }

    private static void stop(Process process) {
        // Process.destroy would also close the pipes, and drop the last messages.
        process.toHandle().destroy();
        process.onExit()
                .completeOnTimeout(process, TIMEOUT_SECONDS, TimeUnit.SECONDS)
                .join();
        process.toHandle().destroyForcibly();
    }
}
