package baton.tests;

import static baton.tests.Support.BRIEF;
import static baton.tests.Support.LONG;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.Client;
import baton.Hold;
import baton.Hook;
import baton.LostException;
import baton.junit.BatonExtension;
import baton.junit.BatonServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(BatonExtension.class)
class VisibilityTest {
    @Test
    void anOverdueHoldIsReleasedOneMarginAfterItsLossButItsNestedHoldIsNot(BatonServer server, Client other)
            throws Exception {
        Duration limit = Duration.ofSeconds(1);
        try (Client client = server.clientBuilder().ttl(Duration.ofSeconds(5)).build()) {
            long began = System.nanoTime();
            client.lock("outer").maxHold(limit).withValue("v").acquire();
            Hold inner = client.lock("inner").acquire();
            assertTrue(inner.timeLeft().compareTo(limit) < 0);
            other.lock("outer").acquire(LONG).close();
            assertTrue(System.nanoTime() - began >= limit.plusMillis(500).toNanos());
            assertEquals(LostException.Code.TIME_LIMIT, inner.whenLost().get().code());
            assertEquals(Duration.ZERO, inner.timeLeft());
            assertTrue(other.lock("inner").tryAcquire().isEmpty());
        }
    }

    @Test
    void aCandidateCampaignsAgainAfterItsMaximumHoldTime(Client client) throws Exception {
        BlockingQueue<Long> terms = new LinkedBlockingQueue<>();
        client.election("limited").maxHold(BRIEF).run("a", term -> {
            terms.add(term.token());
            Support.sleepUntilInterrupted();
        });
        assertTrue(terms.take() < terms.take());
    }

    @Test
    void hooksGetEachOutcomeOnceEvenIfAnotherHookFails(BatonServer server) throws Exception {
        List<String> ended = new CopyOnWriteArrayList<>();
        Hook failing = new Hook() {
            @Override
            public Completion start(Operation operation) {
                throw new IllegalStateException();
            }
        };
        Hook recording = new Hook() {
            @Override
            public Completion start(Operation operation) {
                return (outcome, error) -> ended.add(operation.kind() + " " + operation.name() + " " + outcome);
            }
        };
        try (Client client =
                server.clientBuilder().hook(failing).hook(recording).build()) {
            client.lock("a").run(held -> client.lock("a").detached().tryAcquire());
            Hold lost = client.lock("b").acquire();
            server.revoke(lost);
            Support.await(() -> ended.contains("HOLD b LOST"));
            assertThrows(LostException.class, lost::close);
            client.queue("q").push("x");
            client.queue("q").work(1, job -> {});
            Support.await(() -> ended.contains("JOB q OK"));
            client.lock("c").acquire();
        }
        assertEquals(
                "ACQUIRE a OK, ACQUIRE a BUSY, HOLD a OK, ACQUIRE b OK, HOLD b LOST, JOB q OK, "
                        + "ACQUIRE c OK, HOLD c CANCELLED",
                String.join(", ", ended));
    }
}
