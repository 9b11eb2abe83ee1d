package baton.driver;

import baton.Client;
import baton.Job;
import baton.JobFailedException;
import baton.JobPostponedException;
import baton.JobQueue;
import baton.NewJob;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** Pushes, and the outcomes of job handlers. */
final class Jobs {
    /** A failure whose own method has a bug. */
    static final class UnprintableException extends RuntimeException {
        private static final long serialVersionUID = 1L;

        @Override
        public String getMessage() {
            throw new IllegalStateException("no message");
        }
    }

    private Jobs() {}

    /** Returns a job with the fields that a push and a follow-up share. */
    private static NewJob newJob(Command command) {
        NewJob job = NewJob.of(command.payload());
        return command.text("part_of") == null ? job : job.partOf(command.text("part_of"));
    }

    /** Returns the fields of the {@code done} event. */
    static Object[] push(Client client, Command command) {
        NewJob job = newJob(command);
        if (command.text("group") != null) {
            job = job.group(command.text("group"));
        }
        if (command.text("key") != null) {
            job = job.key(command.text("key"));
        }
        if (command.text("attempts") != null) {
            job = job.attempts(command.number("attempts"));
        }
        if (command.text("tenant") != null) {
            job = job.tenant(command.text("tenant"));
        }
        if (command.text("after") != null) {
            job = job.after(command.text("after"));
        }
        if (command.flag("allow_dead_parts")) {
            job = job.allowDeadParts();
        }
        if (command.flag("replace")) {
            job = job.onDuplicate(NewJob.OnDuplicate.REPLACE);
        }
        JobQueue.Pushed pushed = client.queue(command.text("queue")).push(job);
        return new Object[] {"job", pushed.id(), "existed", pushed.existed()};
    }

    /** Returns a job's fields of the {@code started} event. */
    static Object[] describe(Job job) {
        String payload = new String(job.bytes(), StandardCharsets.ISO_8859_1);
        List<Object> fields = new ArrayList<>(List.of("job", job.id(), "payload", payload, "attempt", job.attempt()));
        fields.addAll(List.of("max_attempts", job.maxAttempts(), "last_error", job.lastError()));
        job.batch()
                .map(batch -> Map.of("total", batch.total(), "finished", batch.finished(), "dead", batch.dead()))
                .ifPresent(batch -> fields.addAll(List.of("batch", batch)));
        return fields.toArray();
    }

    /** Carries out the parts of {@code finish} that only a job has. */
    static void conclude(Job job, Command finish) {
        if (finish.flag("echo")) {
            job.setJsonOutput(job.json(Object.class));
        }
        if (finish.text("key") != null) {
            job.setResult(finish.text("key"), finish.text("value"));
        }
        if (finish.text("queue") != null) {
            job.thenPush(finish.text("queue"), newJob(finish));
        }
        switch (finish.text("outcome")) {
            case "permanent" -> throw JobFailedException.permanent(message(finish));
            case "postpone" -> throw new JobPostponedException(Duration.ofMillis(50));
            case "unprintable" -> throw new UnprintableException();
            default -> {}
        }
    }

    static String message(Command finish) {
        return Objects.requireNonNullElse(finish.text("message"), "boom");
    }
}
