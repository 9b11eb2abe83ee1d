package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class SupervisorTest {
    @Test
    void aFailedTaskIsRestarted() {
        AtomicInteger runs = new AtomicInteger();
        new Supervisor(Clock.NEVER, () -> fail("gave up")).run(() -> {
            if (runs.incrementAndGet() == 1) {
                throw new OutOfMemoryError();
            }
        });
        assertEquals(2, runs.get());
    }

    @Test
    void aTaskThatKeepsFailingIsGivenUp() {
        AtomicBoolean gaveUp = new AtomicBoolean();
        new Supervisor(Clock.millis(50), () -> gaveUp.set(true)).run(() -> {
            throw new NoClassDefFoundError();
        });
        assertTrue(gaveUp.get());
    }
}
