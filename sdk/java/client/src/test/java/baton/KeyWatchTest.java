package baton;

import static baton.MockServer.clientOf;
import static baton.MockServer.response;
import static baton.MockServer.stream;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.junit.jupiter.api.Test;

class KeyWatchTest {
    private static final String END = "0\r\n\r\n";
    private static final String CREATED = "{'header':{'revision':'9'},'created':true}";

    /** Returns a server on which the key never has a value, and which sends the streams in turn. */
    private static MockServer server(String... streams) throws IOException {
        Queue<String> remaining = new ConcurrentLinkedQueue<>(List.of(streams));
        return new MockServer(request ->
                request.path().equals("/v3/watch") ? remaining.poll() : response(200, "{'header':{'revision':'9'}}"));
    }

    private static String event(String type, int revision) {
        return "{'header':{'revision':'9'},'events':[{'type':'" + type + "','kv':{'key':'aw==','mod_revision':'"
                + revision + "'}}]}";
    }

    @Test
    void aWatchResumesWithoutGapsOrDuplicates() throws Exception {
        try (MockServer server =
                        server(stream(CREATED, event("DELETE", 3)) + END, stream(CREATED, event("DELETE", 4)));
                Client client = clientOf(server).build()) {
            KeyWatch watch = client.kv().watch("k", 2);
            assertEquals(3, watch.take().kv().revision());
            assertEquals(4, watch.take().kv().revision());
            assertEquals(
                    4,
                    server.requestsTo("/v3/watch")
                            .get(1)
                            .body()
                            .object("create_request")
                            .number("start_revision"));
        }
    }

    @Test
    void aSilentStreamIsReopened() throws Exception {
        try (MockServer server = server(stream(CREATED), stream(CREATED, event("DELETE", 3)));
                Client client = clientOf(server).build()) {
            KeyWatch watch = new KeyWatch(client.shards("g").context, Writes.key("k"), 2, Clock.millis(300));
            assertEquals(3, watch.take().kv().revision());
        }
    }
}
