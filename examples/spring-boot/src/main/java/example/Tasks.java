package example;

import baton.Hold;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.stereotype.Service;

@Service
class Tasks {
    private final String replica;

    Tasks(@Value("${REPLICA:local}") String replica) {
        this.replica = replica;
    }

    String replica() {
        return replica;
    }

    /** Stands for a second of work that must not run in two places at once. */
    void work(String task, Hold held) throws InterruptedException {
        record("begin", task, held);
        try {
            for (int step = 0; step < 10; step++) {
                held.check();
                Thread.sleep(100);
            }
            record("commit", task, held);
        } finally {
            record("end", task, held);
        }
    }

    private void record(String event, String task, Hold held) {
        System.out.print("work " + event + " " + task + " " + replica + " " + held.token() + "\n");
    }
}
