package baton.tests;

import static baton.tests.Support.sleepUntilInterrupted;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.Hold;
import baton.JobQueue;
import baton.LostException;
import baton.Worker;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class NestingTest {
    @Test
    void aLostHoldFailsItsThreadsAcquisitionsUntilItIsClosed(BatonServer server, Client client) throws Exception {
        Hold outer = client.lock("failing").acquire();
        server.revoke(outer);
        assertThrows(LostException.class, client.lock("next")::acquire);
        assertThrows(LostException.class, outer::close);
        client.lock("next").acquire().close();
    }

    @Test
    void aLossSkipsAHoldThatWasReleased(Client client) throws Exception {
        Hold outer = client.lock("outer").acquire();
        Hold middle = client.lock("middle").acquire();
        Hold inner = client.lock("inner").acquire();
        middle.close();
        inner.put("written", "");
        outer.forceRelease();
        assertEquals(LostException.Code.RELEASED, inner.whenLost().get().code());
    }

    @Test
    void onlyACallbackEnclosesTheHoldsOfAnotherClient(BatonServer server, Client client, Client other)
            throws Exception {
        server.revoke(client.lock("bare").acquire());
        Hold independent = other.lock("bare").acquire();
        assertThrows(
                LostException.class,
                () -> other.lock("callback").run(outer -> {
                    try (Client third = server.clientBuilder().build()) {
                        Hold inner = third.lock("dependent").acquire();
                        outer.forceRelease();
                        inner.whenLost().orTimeout(1, TimeUnit.MINUTES).join();
                    }
                }));
        assertTrue(independent.isHeld());
    }

    @Test
    void anInnerCallbackKeepsTheInterruptOfTheOuterOne(Client client) {
        assertThrows(
                LostException.class,
                () -> client.lock("interrupted").run(outer -> {
                    assertThrows(
                            LostException.class,
                            () -> client.lock("swallowing").run(inner -> {
                                outer.forceRelease();
                                sleepUntilInterrupted();
                            }));
                    sleepUntilInterrupted();
                }));
    }

    @Test
    void aJobInsideALostHoldIsReturnedAlthoughItsHandlerSucceeds(Client client) throws Exception {
        JobQueue queue = client.queue("returned");
        queue.push("x");
        Hold outer = client.lock("working").acquire();
        Worker worker = queue.work(1, job -> {
            outer.forceRelease();
            job.whenLost().join();
        });
        assertInstanceOf(
                LostException.class,
                assertThrows(ExecutionException.class, worker::await).getCause());
        assertEquals(1, queue.stats().available());
    }
}
