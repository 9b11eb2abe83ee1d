"""Job queues."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterable
from datetime import datetime, timezone
from typing import TYPE_CHECKING

from .._core import wire
from .._core.engine import EngineRef
from .._core.wire import Json
from ..errors import BatonError, Invalid
from ..records import DeadJob, Missed, NewJob, Overlap, Payload, Pushed, QueuePolicy, QueueStats, Schedule, ScheduleRun
from ._job import Job
from ._worker import Worker, WorkerOptions

if TYPE_CHECKING:
    from typing_extensions import Unpack

_POLICY_DURATIONS = ("backoff", "backoff_max", "time_limit", "dead_retention")
# A batch of up to this many bytes of JSON fits the server's default request limit, and is not split.
_BATCH_BYTES = 2 << 20
# The parts of a larger batch stay well below the limits of the server and of common proxies.
_PART_BYTES = 512 << 10
_PART_JOBS = 1000


class Queue:
    """A job queue with at-least-once delivery."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._name = name

    async def push(
        self, payload: Payload, *, priority: int | None = None, delay: float = 0, group: str = "", key: str = ""
    ) -> Pushed:
        """Enqueues a job.

        `priority` ranges from 0 (first) to 65535 and defaults to 1000. Jobs of one `group` run one at a time, in order.
        Nothing is pushed while the queue has a job with the same `key`.
        """
        body = {"queue": self._name, **_new_job(NewJob(payload, priority, delay, group, key))}
        return _pushed(await self._engine().write("/v1/queue/push", body))

    async def push_many(self, jobs: Iterable[NewJob | Payload]) -> list[Pushed]:
        """Enqueues any number of jobs in order.

        A large batch is committed in parts. If one fails, the error's `pushed` has the results of the earlier parts.
        """
        listed = wire.many("jobs", jobs)
        pushed: list[Pushed] = []
        for part in await _encode_batch(listed):
            try:
                response = await self._engine().write("/v1/queue/push-all", {"queue": self._name, "jobs": part})
            except BatonError as error:
                if pushed:
                    error.args = (f"pushed the first {len(pushed)} of {len(listed)} jobs, then failed: {error}",)
                    error.pushed = pushed
                raise
            pushed += map(_pushed, response.get("jobs", ()))
        return pushed

    async def stats(self) -> QueueStats:
        """Counts the jobs by state."""
        stats = await self._engine().read("/v1/queue/stats", {"queue": self._name})
        return QueueStats(
            *(int(stats.get(name, 0)) for name in ("free", "taken", "delayed", "behind", "dead", "waiting"))
        )

    async def set_policy(self, policy: QueuePolicy, *, reset: bool = False) -> QueuePolicy:
        """Stores the specified settings and returns the whole policy. `reset` restores the others to their default."""
        fields = {}
        for name, value in vars(policy).items():
            if value is not None and name in _POLICY_DURATIONS:
                fields[f"{name}_ms"] = wire.millis(name, value)
            elif value is not None:
                fields[name] = value
        response = await self._engine().write(
            "/v1/queue/policy", {"queue": self._name, "policy": fields, "reset": reset}
        )
        stored: Json = {}
        for name in vars(policy):
            value = response.get("policy", {}).get(f"{name}_ms" if name in _POLICY_DURATIONS else name)
            if value is not None:
                stored[name] = int(value) / 1000 if name in _POLICY_DURATIONS else int(value)
        return QueuePolicy(**stored)

    async def dead(self, *, after: str = "", limit: int = 100) -> list[DeadJob]:
        """Returns one page of the dead-letter queue. `after` is the last ID of the previous page."""
        body = {"queue": self._name, "after": after, "most": wire.count("limit", limit)}
        jobs = [dead["job"] for dead in (await self._engine().read("/v1/queue/dead", body)).get("jobs", ())]
        return [DeadJob(job["id"], wire.content(job), job.get("attempt", 0), job.get("last_error", "")) for job in jobs]

    async def revive(self, ids: Iterable[str] | None = None) -> int:
        """Requeues the given dead-lettered jobs, or all of them. Returns how many were requeued."""
        selection: Json = {"all": True} if ids is None else {"ids": wire.many("ids", ids)}
        response = await self._engine().write("/v1/queue/revive", {"queue": self._name, **selection})
        return int(response.get("revived", 0))

    async def cancel(self, job_id: str) -> bool:
        """Deletes a job in any state and returns whether it existed. A running handler is signalled."""
        response = await self._engine().write("/v1/queue/cancel", {"queue": self._name, "ids": [job_id]})
        return bool(response.get("cancelled"))

    async def set_schedule(
        self,
        name: str,
        cron: str,
        payload: Payload = "",
        *,
        time_zone: str = "",
        priority: int | None = None,
        missed: Missed = "SKIP",
        overlap: Overlap = "ALLOW",
    ) -> Schedule:
        """Creates or replaces a schedule, which pushes a job at each tick. A paused schedule stays paused.

        `cron` may start with a field for the seconds. `time_zone` is an IANA name, and defaults to UTC.
        """
        fields = {"cron": cron, "time_zone": time_zone, "missed": missed, "overlap": overlap}
        return await self._set_schedule(name, {**fields, **_content(payload, priority)})

    async def pause_schedule(self, name: str) -> Schedule:
        """Suspends a schedule. Ticks that pass meanwhile push no job."""
        return await self._set_schedule(name, {"paused": True})

    async def resume_schedule(self, name: str) -> Schedule:
        """Resumes a paused schedule."""
        return await self._set_schedule(name, {"paused": False})

    async def delete_schedule(self, name: str) -> bool:
        """Deletes a schedule and returns whether it existed. Its jobs stay in the queue."""
        response = await self._engine().write("/v1/schedule/delete", {**self._named(), "name": name})
        return bool(response.get("deleted"))

    async def schedules(self) -> list[Schedule]:
        """Returns all schedules of the queue with their status."""
        found: list[Schedule] = []
        after = ""
        while True:
            page = await self._engine().read("/v1/schedule/list", {**self._named(), "after": after})
            found += map(_schedule, page.get("schedules", ()))
            if not (after := page.get("next", "")):
                return found

    async def _set_schedule(self, name: str, fields: Json) -> Schedule:
        body = {"schedule": {**self._named(), "name": name, **fields}}
        return _schedule(await self._engine().write("/v1/schedule/set", body))

    def _named(self) -> Json:
        # To the schedule calls, an empty name means all queues, or the cron jobs of `batonctl run`.
        if not self._name:
            raise Invalid("the queue name must not be empty")
        return {"queue": self._name}

    def worker(self, handler: Callable[[Job], Awaitable[object]], **options: Unpack[WorkerOptions]) -> Worker:
        """Returns a worker that runs in the background once it is started with `await` or `async with`."""
        return Worker(self._engine, self._name, handler, options)

    async def work(self, handler: Callable[[Job], Awaitable[object]], **options: Unpack[WorkerOptions]) -> None:
        """Runs a worker until the client is closed. Cancelling the call stops the worker gracefully."""
        async with self.worker(handler, **options) as worker:
            await worker.wait()
        await self._engine().finish_close(asyncio.current_task())


async def _encode_batch(jobs: list[NewJob | Payload]) -> list[list[Json]]:
    """Encodes all jobs, and divides them into requests."""
    parts: list[list[Json]] = [[]]
    total = part_size = 0
    for job in jobs:
        encoded = _new_job(job if isinstance(job, NewJob) else NewJob(job))
        size = len(json.dumps(encoded, default=repr))
        if parts[-1] and (part_size + size > _PART_BYTES or len(parts[-1]) == _PART_JOBS):
            parts.append([])
            part_size = 0
            # Encoding millions of jobs must not hold up the session's renewals.
            await asyncio.sleep(0)
        parts[-1].append(encoded)
        part_size += size
        total += size
    return parts if total > _BATCH_BYTES else [[job for part in parts for job in part]]


def _new_job(job: NewJob) -> Json:
    delay = wire.millis("delay", job.delay)
    return {**_content(job.payload, job.priority), "delay_ms": delay, "group": job.group, "key": job.key}


def _content(payload: Payload, priority: int | None) -> Json:
    if not isinstance(payload, (str, bytes)):
        try:
            payload = json.dumps(payload, allow_nan=False)
        except (TypeError, ValueError) as error:
            raise Invalid(f"invalid payload: {error}; pass str, bytes or a JSON value") from None
    body: Json = {"data": wire.encode("payload", payload)}
    return body if priority is None else {**body, "priority": priority}


def _pushed(response: Json) -> Pushed:
    return Pushed(response.get("id", ""), bool(response.get("existed")))


def _schedule(info: Json) -> Schedule:
    schedule, last_run = info["schedule"], None
    if (run := info.get("last_run")) and (tick := _time(run, "scheduled_ms")):
        last_run = ScheduleRun(tick, run.get("job", ""), run.get("result", "UNKNOWN"), run.get("detail", ""))
    return Schedule(
        schedule["name"],
        schedule.get("cron", ""),
        wire.content(schedule),
        schedule.get("time_zone", ""),
        schedule.get("priority"),
        schedule.get("missed", "SKIP"),
        schedule.get("overlap", "ALLOW"),
        bool(schedule.get("paused")),
        _time(info, "next_run_ms"),
        last_run,
        _time(info, "last_success_ms"),
        info.get("failures", 0),
        info.get("problem", ""),
    )


def _time(message: Json, field: str) -> datetime | None:
    millis = int(message.get(field, 0))
    return datetime.fromtimestamp(millis / 1000, timezone.utc) if millis else None
