package baton;

import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/** Pushes any number of jobs, in parts that each fit into one request. */
final class BulkPush {
    /** Below the default request limits of the server (1.5 MiB) and of nginx (1 MiB). */
    private static final int MAX_PART_BYTES = 1_000_000;

    private static final int MAX_PART_JOBS = 10_000;

    /** The largest request that a server reads by default. Splitting a smaller batch would cost it its atomicity. */
    private static final int MAX_WHOLE_BYTES = 2 << 20;

    /** Matches the size refusals of a proxy and of the server, which have no reason of their own. */
    private static final Pattern TOO_LARGE =
            Pattern.compile("HTTP status 413|request body exceeds the limit|request is too large");

    private BulkPush() {}

    static List<JobQueue.Pushed> run(Transport transport, String queue, List<Json> jobs) {
        return run(transport, queue, jobs, MAX_WHOLE_BYTES);
    }

    private static List<JobQueue.Pushed> run(Transport transport, String queue, List<Json> jobs, int maxWholeBytes) {
        List<JobQueue.Pushed> pushed = new ArrayList<>();
        int remaining = jobs.size();
        for (List<Json> part : split(jobs, maxWholeBytes)) {
            // The first request reserves nothing, but is refused unless the whole list fits.
            Json request =
                    Json.of("queue", queue).with("jobs", part).with("admitted", remaining < jobs.size() ? true : null);
            remaining -= part.size();
            request.with("remaining", remaining > 0 ? remaining : null);
            Call call = transport.newCall("/v1/queue/push-all", request).write();
            try {
                transport.run(call).list("jobs", Json.class).forEach(job -> pushed.add(JobQueue.Pushed.from(job)));
            } catch (BatonException e) {
                boolean isWhole = part.size() == jobs.size();
                if (isWhole && isTooLarge(e) && split(jobs, 0).size() > 1) {
                    return run(transport, queue, jobs, 0);
                } else if (pushed.isEmpty()) {
                    throw e;
                }
                throw new PartlyPushedException(pushed, call.isUncertain() ? part.size() : 0, jobs.size(), e);
            }
        }
        return List.copyOf(pushed);
    }

    private static boolean isTooLarge(BatonException error) {
        return error instanceof InvalidException
                && TOO_LARGE.matcher(error.getMessage()).find();
    }

    /** A job above the size of a part gets a part of its own, and the server decides whether it is too large. */
    private static List<List<Json>> split(List<Json> jobs, int maxWholeBytes) {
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
        return total > maxWholeBytes ? parts : List.of(jobs);
    }
}
