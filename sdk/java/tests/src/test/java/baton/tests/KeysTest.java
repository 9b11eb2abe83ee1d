package baton.tests;

import static baton.tests.Support.post;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import baton.Client;
import baton.ClosedException;
import baton.CompactedException;
import baton.KeyEvent;
import baton.KeyWatch;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class KeysTest {
    @Test
    void aWatchSeesAKeyWithATtlExpire(Client client) throws Exception {
        try (KeyWatch watch = client.kv().watchPrefix("ttl/")) {
            long revision =
                    client.kv().put("ttl/a", "1", client.capabilities().minTtl().multipliedBy(2));
            assertEquals(revision, watch.take().kv().revision());
            assertEquals(KeyEvent.Type.DELETE, watch.take().type());
        }
    }

    @Test
    void aCompactionEndsAWatchThatIsBehind(BatonServer server, Client client) throws Exception {
        long first = client.kv().put("compacted", "1");
        long second = client.kv().put("compacted", "2");
        post(server, "/v3/kv/compaction", "{'revision':" + second + "}");
        assertThrows(CompactedException.class, client.kv().watch("compacted", first)::take);
        KeyEvent event = client.kv().watch("compacted", second).take();
        assertEquals(
                List.of("compacted", "2"), List.of(event.kv().key(), event.kv().text()));
    }

    @Test
    void closingTheClientEndsAWatch(Client client) {
        KeyWatch watch = client.kv().watch("closed");
        client.close();
        assertThrows(ClosedException.class, watch::take);
    }
}
