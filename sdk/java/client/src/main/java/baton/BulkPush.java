package baton;

import java.util.ArrayList;
import java.util.List;

/** Pushes any number of jobs, in parts that each fit into one request. */
final class BulkPush {
    /** Below the default request limits of the server (1.5 MiB) and of nginx (1 MiB). */
    private static final int MAX_PART_BYTES = 1_000_000;

    private static final int MAX_PART_JOBS = 10_000;

    /** The largest request that a server reads by default. Splitting a smaller batch would cost it its atomicity. */
    private static final int MAX_WHOLE_BYTES = 2 << 20;

    private BulkPush() {}

    static List<JobQueue.Pushed> run(Transport transport, String queue, List<Json> jobs) {
        List<JobQueue.Pushed> pushed = new ArrayList<>();
        for (List<Json> part : split(jobs)) {
            Call call = transport
                    .newCall("/v1/queue/push-all", Json.of("queue", queue).with("jobs", part))
                    .write();
            try {
                transport.run(call).list("jobs", Json.class).forEach(job -> pushed.add(JobQueue.Pushed.from(job)));
            } catch (BatonException e) {
                if (pushed.isEmpty()) {
                    throw e;
                }
                throw new PartlyPushedException(pushed, call.uncertain ? part.size() : 0, jobs.size(), e);
            }
        }
        return List.copyOf(pushed);
    }

    /** A job above the size of a part gets a part of its own, and the server decides whether it is too large. */
    private static List<List<Json>> split(List<Json> jobs) {
        List<List<Json>> parts = new ArrayList<>();
        List<Json> part = new ArrayList<>();
        long bytes = 0;
        long total = 0;
        for (Json job : jobs) {
            int size = job.size() + ",".length();
            if (part.size() == MAX_PART_JOBS || !part.isEmpty() && bytes + size > MAX_PART_BYTES) {
                parts.add(part);
                part = new ArrayList<>();
                bytes = 0;
            }
            part.add(job);
            bytes += size;
            total += size;
        }
        parts.add(part);
        return total > MAX_WHOLE_BYTES ? parts : List.of(jobs);
    }
}
