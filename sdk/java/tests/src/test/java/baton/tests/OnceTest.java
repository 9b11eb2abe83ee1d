package baton.tests;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.LostException;
import baton.Once;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class OnceTest {
    private static final byte[] FIRST = {1};

    @Test
    void aResultIsSharedUntilItIsForgotten(Client client, Client other) throws Exception {
        Once once = client.once("shared");
        assertArrayEquals(FIRST, once.run(hold -> FIRST));
        assertArrayEquals(FIRST, other.once("shared").run(hold -> new byte[] {2}));
        assertTrue(once.forget());
        once.run(hold -> null);
        assertArrayEquals(new byte[0], once.get().orElseThrow());
    }

    @Test
    void aTaskThatLostItsLockStoresNoResult(Client client) {
        Once once = client.once("lost");
        assertThrows(
                LostException.class,
                () -> once.run(hold -> {
                    hold.forceRelease();
                    return FIRST;
                }));
        assertTrue(once.get().isEmpty());
    }

    @Test
    void aWaiterGetsAResultThatIsForgottenAtOnce(BatonServer server, Client client) throws Exception {
        String lock = "baton.recipes/once/forgotten/line";
        var blocker = client.lock(lock).acquire();
        var waiter = Support.inThread(() -> client.once("forgotten").run(hold -> new byte[] {2}));
        Support.await(() -> Support.queueLength(server, lock) == 2);
        blocker.put("baton.recipes/once/forgotten/result", "\1");
        assertTrue(client.once("forgotten").forget());
        blocker.close();
        assertArrayEquals(FIRST, waiter.get());
    }
}
