package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.error;
import static baton.MockServer.stream;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class WatchTest {
    private static final String A = "{'revision':'5','values':{'k':'a'}}";
    private static final String B = "{'revision':'4','values':{'k':'b'}}";
    private static final String END_OF_STREAM = "0\r\n\r\n";

    private final Logger logger = Logger.getLogger("baton");
    private final BlockingQueue<String> seen = new LinkedBlockingQueue<>();

    @AfterEach
    void restoreTheLogger() {
        logger.setFilter(null);
    }

    @Test
    void aWatchAcceptsALowerRevisionAndDropsDuplicates() throws Exception {
        try (MockServer server = new MockServer(request -> stream(A, A.replace('5', '6'), B));
                Client client = clientOf(server).build()) {
            client.config("p/", values -> seen.add(values.get("k")));
            assertEquals(List.of("a", "b"), List.of(seen.take(), seen.take()));
        }
    }

    @Test
    void aWatchReportsAnOutageOnceAndIsNotCurrentDuringIt() throws Exception {
        BlockingQueue<String> responses =
                new LinkedBlockingQueue<>(List.of(stream(A) + END_OF_STREAM, error("UNAVAILABLE")));
        logger.setFilter(entry -> !entry.getMessage().contains("outage/") || seen.add(entry.getMessage()));
        try (MockServer server = new MockServer(request -> responses.isEmpty() ? null : responses.remove());
                Client client = clientOf(server).build()) {
            Watch<Map<String, String>> watch = client.config("outage/", values -> {});
            assertTrue(seen.take().contains(" is not current: "));
            assertFalse(watch.isCurrent());
            responses.add(stream(A));
            assertTrue(seen.take().endsWith(" is current again"));
            assertTrue(watch.isCurrent());
            watch.close();
            assertFalse(watch.isCurrent());
            assertEquals(List.of(), List.copyOf(seen));
        }
    }

    @Test
    void aWatchSurvivesErrorsOfItsParserListenerAndLogger() throws Exception {
        logger.setFilter(entry -> {
            if (entry.getMessage().contains("errors/")) {
                throw new AssertionError("logger");
            }
            return true;
        });
        AtomicInteger parsed = new AtomicInteger();
        try (MockServer server = new MockServer(request -> stream(A, B));
                Client client = clientOf(server).build()) {
            Context context = client.shards("g").context;
            new Watch<>(
                    context,
                    "/v1/follow",
                    Json.of("prefix", "errors/"),
                    message -> {
                        if (parsed.incrementAndGet() == 2) {
                            throw new OutOfMemoryError("parser");
                        }
                        return message.textMap("values").get("k");
                    },
                    value -> {
                        seen.add(value);
                        throw new StackOverflowError("listener");
                    });
            assertEquals(List.of("a", "b"), List.of(seen.take(), seen.take()));
        }
    }
}
