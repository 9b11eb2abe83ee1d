package baton;

import java.util.List;
import java.util.UUID;
import java.util.stream.Stream;

/**
 * Parts, and the jobs that wait for them. See "Batches" in docs/internals/worker-protocol.md.
 *
 * @param set name of the batch's set
 * @param jobs the waiting jobs come last, so that none starts before the last part is pushed
 */
record JobBatch(String set, List<NewJob> jobs) {
    static JobBatch of(List<NewJob> parts, List<NewJob> then) {
        if (then.isEmpty()) {
            throw new InvalidException("then must not be empty: a batch needs a job that waits for its parts");
        }
        Stream<Json> fields = Stream.concat(then.stream(), parts.stream()).map(job -> job.fields);
        if (fields.anyMatch(job -> job.has("part_of") || job.has("after"))) {
            throw new InvalidException("a job of a batch must not have partOf or after: the batch names its own set");
        }
        // A repeated batch must name the same set, or its keys would belong to another one.
        String set = then.stream()
                .map(job -> job.fields.text("key"))
                .filter(key -> !key.isEmpty())
                .findFirst()
                .orElseGet(() -> UUID.randomUUID().toString().replace("-", ""));
        Stream<NewJob> waiting = then.stream().map(job -> job.afterBatch(set));
        return new JobBatch(
                set,
                Stream.concat(parts.stream().map(job -> job.partOf(set)), waiting)
                        .toList());
    }
}
