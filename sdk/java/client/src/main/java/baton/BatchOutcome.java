package baton;

import java.util.Optional;

/**
 * The parts of the set that a job waits for. The counts are final once the job is released.
 *
 * @param total parts that were pushed
 * @param finished parts that were acknowledged, or cancelled or discarded by ID
 * @param dead parts in the dead-letter queue
 */
public record BatchOutcome(long total, long finished, long dead) {
    static Optional<BatchOutcome> of(Json job) {
        return job.optionalObject("batch")
                .map(batch -> new BatchOutcome(batch.number("total"), batch.number("finished"), batch.number("dead")));
    }
}
