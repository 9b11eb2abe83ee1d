"""The decoding of a job's status."""

from .._core import wire
from .._core.wire import Json
from ..records import BatchOutcome, JobFailure, JobInfo, JobOutput, JobProgress, JobRef


def job_info(info: Json) -> JobInfo:
    job, progress = info["job"], info.get("progress")
    return JobInfo(
        id=job["id"],
        state=info["state"],
        data=wire.content(job),
        headers=job.get("headers", {}),
        group=job.get("group", ""),
        key=job.get("key", ""),
        priority=info.get("priority", 0),
        attempt=job.get("attempt", 0),
        last_error=job.get("last_error", ""),
        failures=[_failure(each) for each in info.get("failures", ())],
        enqueued_at=wire.timestamp(job, "enqueued_ms"),
        due_at=wire.timestamp(info, "due_ms"),
        finished_at=wire.timestamp(info, "completed_ms") or wire.timestamp(info, "died_ms"),
        worker=info.get("worker", ""),
        progress=None if progress is None else JobProgress(progress.get("percent", 0), progress.get("message", "")),
        output=JobOutput(wire.content(info["output"])) if "output" in info else None,
        follow_ups=[JobRef(each["queue"], each["id"]) for each in info.get("follow_ups", ())],
        tenant=job.get("tenant", ""),
        part_of=job.get("part_of", ""),
        after=job.get("after", ""),
        superseded=bool(job.get("superseded")),
        batch=batch_outcome(job),
    )


def batch_outcome(job: Json) -> BatchOutcome | None:
    if (batch := job.get("batch")) is None:
        return None
    return BatchOutcome(*(int(batch.get(name, 0)) for name in ("total", "finished", "dead")))


def _failure(failure: Json) -> JobFailure:
    return JobFailure(
        failure.get("attempt", 0),
        failure.get("error", ""),
        failure.get("stack_trace", ""),
        wire.timestamp(failure, "failed_ms"),
        failure.get("worker", ""),
    )
