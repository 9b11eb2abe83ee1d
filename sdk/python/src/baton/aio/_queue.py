"""Job queues."""

import asyncio
import json
import math
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from typing import Unpack, get_args

from .._core import wire
from .._core.batch import CALL_BYTES_MAX
from .._core.call_order import Batchable
from .._core.engine import EngineRef
from .._core.timing import now
from .._core.transport import LONG_POLL, Request, request_id, skip_wait
from .._core.wire import Json
from ..errors import (
    BatonError,
    Busy,
    Denied,
    Invalid,
    JobDead,
    NotFound,
    OutcomeUnknown,
    QueueFull,
    QuotaExceeded,
    Unavailable,
)
from ..records import (
    Content,
    DeadJob,
    Duration,
    JobInfo,
    JobOutput,
    JobSetInfo,
    JobState,
    Missed,
    NewJob,
    Overlap,
    Pushed,
    PushedBatch,
    QueueInfo,
    QueuePolicy,
    QueueStats,
    Schedule,
    ScheduleRun,
    TenantInfo,
)
from . import _push
from ._job_info import job_info
from ._middleware import wrap
from ._push import PushOptions
from ._unfinished import checked
from ._worker import Handler, Middleware, Worker, WorkerOptions

_POLICY_DURATIONS = (
    "backoff",
    "backoff_max",
    "time_limit",
    "dead_retention",
    "completed_retention",
    "rate_period",
    "unique_for",
)
_BULK_WAIT = 25
# The time beyond its timeout that a wait for a job has for the last response.
_LAST_RESPONSE = 1.5
# A batch of up to this many bytes of JSON fits the server's default request limit, and is not split.
_BATCH_BYTES = 2 << 20
# The parts of a larger batch stay well below the limits of the server and of common proxies.
_PART_BYTES = 512 << 10
_PART_JOBS = 1000
# The size refusals of a proxy and of the server have no reason of their own.
_TOO_LARGE = ("HTTP status 413", "request body exceeds the limit", "request is too large")


class Queue:
    """A job queue with at-least-once delivery."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._name = name

    async def push(self, payload: Content, **options: Unpack[PushOptions]) -> Pushed:
        """Enqueues a job. See `PushOptions` for the options.

        A `str` or `bytes` is stored as it is, and any other payload as JSON: a dataclass or a mapping as an object, an
        enum as its value, a date or time in ISO 8601, and a `UUID` or `Decimal` as a string. Raises `Invalid` for an
        iterator, a set, nested `bytes`, NaN, an infinity, or keys that collide, such as `1` and `"1"`.
        """
        job = NewJob(payload, **options)
        return await self._push(self._encode(job), _push.order_names(self._name, [job]))

    async def push_many(self, jobs: Iterable[NewJob | Content]) -> list[Pushed]:
        """Enqueues any number of jobs in order.

        The queue's capacity admits or refuses the whole list. A large list takes several requests. If one fails, as in
        an outage, the error's `pushed` has the results of the earlier ones.
        """
        listed = wire.many("jobs", jobs)
        return await self._push_many(map(self._encode, listed), _push.order_names(self._name, listed))

    async def push_batch(self, parts: Iterable[NewJob | Content], then: Iterable[NewJob | Content]) -> PushedBatch:
        """Enqueues `parts`, and the jobs in `then`, which start once no part is unfinished.

        There may be no parts. A dead part blocks a waiting job that lacks `allow_dead_parts`, until it is revived or
        deleted by ID. The batch is admitted as in `push_many`, and the waiting jobs go last. Give the jobs keys to make
        the call safe to repeat: it then adds no job that is unfinished, or within the policy's `unique_for`.
        """
        batch = _push.Batch(parts, then)
        names = _push.order_names(self._name, batch.with_options)
        return batch.result(await self._push_many(map(self._encode, batch), names))

    def _encode(self, job: NewJob | Content) -> Json:
        """Runs the push middleware, so it must be called in the application's thread and context."""
        return _push.encode_job(self._name, _push.new_job(job), self._engine.push_middleware)

    async def _push(self, job: Json, names: Collection[str]) -> Pushed:
        async def send() -> Pushed:
            return _pushed(await self._engine().write("/v1/queue/push", {"queue": self._name, **job}))

        batchable = None
        if job.get("group") and _size(job) <= CALL_BYTES_MAX:
            batchable = Batchable(_push.order_name(self._name, "group", job["group"]), job, self._push_together)
        return await self._engine().call_order.run(names, send, batchable)

    async def _push_together(self, jobs: list[Json]) -> list[Pushed] | None:
        try:
            response = await self._engine().write("/v1/queue/push-all", {"queue": self._name, "jobs": jobs})
        except Denied, Invalid, QueueFull, QuotaExceeded:
            # These refusals have no effect, and may not apply to each job alone.
            return None
        if len(response.get("jobs", ())) != len(jobs):
            raise OutcomeUnknown("the response to a batch lacks a result")
        return list(map(_pushed, response["jobs"]))

    async def _push_many(self, jobs: Iterable[Json], names: Collection[str]) -> list[Pushed]:
        return await self._engine().call_order.run(names, lambda: self._push_parts(jobs, _BATCH_BYTES))

    async def _push_parts(self, jobs: Iterable[Json], batch_bytes: int) -> list[Pushed]:
        parts = await _split(jobs, batch_bytes)
        pushed: list[Pushed] = []
        total = remaining = sum(map(len, parts))
        for part in parts:
            body: Json = {"queue": self._name, "jobs": part}
            # The first request reserves nothing, but is refused unless the whole list fits.
            if remaining < total:
                body["admitted"] = True
            if remaining := remaining - len(part):
                body["remaining"] = remaining
            request = Request("/v1/queue/push-all", body, request_id(), write=True)
            try:
                response = await self._engine().send(request)
            except BatonError as error:
                is_too_large = isinstance(error, Invalid) and any(text in str(error) for text in _TOO_LARGE)
                if is_too_large and len(parts) == 1 and len(await _split(part, 0)) > 1:
                    return await self._push_parts(part, 0)
                if pushed:
                    error.args = (f"pushed the first {len(pushed)} of {total} jobs, then failed: {error}",)
                    error.pushed = pushed
                raise
            pushed += map(_pushed, response.get("jobs", ()))
        return pushed

    async def job(self, job_id: str) -> JobInfo:
        """Returns a job in any state. An acknowledged job is found only within the policy's `completed_retention`."""
        return await self._look_up(Request("/v1/queue/job", {"queue": self._name, "id": job_id}))

    async def jobs(
        self, state: JobState = "AVAILABLE", *, error: str = "", tenant: str | None = None, set: str | None = None
    ) -> AsyncIterator[JobInfo]:
        """Yields the jobs in a state whose last error contains `error`, ignoring case. Not a snapshot.

        `tenant` selects the jobs of one tenant, and `set` the parts and waiting jobs of one batch.
        """
        after = ""
        while True:
            page, after = await self._list_jobs(state, error, tenant, set, after)
            for job in page:
                yield job
            if not after:
                return

    async def _list_jobs(
        self, state: JobState, error: str, tenant: str | None, job_set: str | None, after: str
    ) -> tuple[list[JobInfo], str]:
        """Returns one page and the cursor of the next."""
        wire.choice("state", state, get_args(JobState))
        body = {"queue": self._name, "state": state, "after": after, "error": error, **_filters(tenant, job_set)}
        page = await self._engine().read("/v1/queue/jobs", body)
        return [job_info(job) for job in page.get("jobs", ())], page.get("next", "")

    async def wait(self, job_id: str, timeout: Duration | None = None) -> JobOutput | None:
        """Waits through retries and outages until a job is completed, and returns its output, if any.

        Raises `JobDead` if the job is dead-lettered, `Busy` at the timeout, and `NotFound` like `job`.
        """
        expiry = math.inf if timeout is None else now() + wire.duration("timeout", timeout)
        deadline, name = expiry + _LAST_RESPONSE, f"job {job_id!r} of queue {self._name!r}"
        try:
            while True:
                wait = min(max(expiry - now(), 0), LONG_POLL)
                body = {"queue": self._name, "id": job_id, "wait_ms": wire.millis("timeout", wait)}
                request = Request("/v1/queue/wait", body, deadline=deadline, wait=wait, on_retry=skip_wait)
                info = await self._look_up(request)
                if info.state == "COMPLETED":
                    return info.output
                if info.state == "DEAD":
                    raise JobDead(f"{name} failed in attempt {info.attempt}: {info.last_error}")
                if now() >= expiry:
                    raise Busy(f"{name} has not finished in time: it is {info.state}")
        except Unavailable as error:
            if now() < expiry:
                raise
            raise Busy(f"{name} was not seen to finish in time: {error}") from None

    async def _look_up(self, request: Request) -> JobInfo:
        try:
            return job_info(await self._engine().send(request))
        except NotFound as error:
            raise NotFound(
                f"queue {self._name!r} has no job {request.body['id']!r}; "
                "an acknowledged job is kept only for the policy's completed_retention",
                error.reason,
            ) from None

    async def stats(self) -> QueueStats:
        """Counts the jobs by state."""
        return _stats(await self._engine().read("/v1/queue/stats", {"queue": self._name}))

    async def info(self) -> QueueInfo:
        """Returns the queue's policy, pause state, job counts, and largest tenants and sets."""
        info = await self._engine().read("/v1/queue/get", {"queue": self._name})
        age = int(info["oldest_age_ms"]) / 1000 if "oldest_age_ms" in info else None
        tenants, sets = tuple(map(_tenant, info.get("tenants", ()))), tuple(map(_job_set, info.get("sets", ())))
        stats, paused = _stats(info.get("stats", {})), bool(info.get("paused"))
        return QueueInfo(stats, _policy(info), paused, age, tenants, sets, info.get("held_back_by", ""))

    async def pause(self) -> None:
        """Stops the delivery of jobs until `resume`. Pushes are still accepted, and running jobs can finish."""
        await self._engine().write("/v1/queue/pause", {"queue": self._name})

    async def resume(self) -> None:
        """Resumes the delivery of jobs."""
        await self._engine().write("/v1/queue/resume", {"queue": self._name})

    async def purge(
        self, states: Iterable[JobState] | None = None, *, tenant: str | None = None, set: str | None = None
    ) -> int:
        """Deletes the jobs in the given states, by default all but the claimed ones. Returns how many were deleted.

        `tenant` and `set` restrict the call as in `jobs`.
        Keeps the policy and the schedules. A call that fails may have deleted some jobs.
        """
        listed = [] if states is None else wire.many("states", states)
        # To the server, an empty list means the default.
        if states is not None and not listed:
            return 0
        for state in listed:
            wire.choice("state", state, get_args(JobState))
        response = await self._bulk_write("/v1/queue/purge", {"states": listed, **_filters(tenant, set)})
        return int(response.get("purged", 0))

    async def _bulk_write(self, path: str, fields: Json) -> Json:
        # The server responds only after the last job, and a retry counts only its own changes.
        engine, body = self._engine(), {"queue": self._name, **fields}
        deadline = now() + _BULK_WAIT + engine.config.command_timeout
        return await engine.send(Request(path, body, request_id(), write=True, deadline=deadline, wait=_BULK_WAIT))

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
        return _policy(response)

    async def dead(self, *, after: str = "", limit: int = 100) -> list[DeadJob]:
        """Returns one page of the dead-letter queue. `after` is the last ID of the previous page."""
        body = {"queue": self._name, "after": after, "most": wire.count("limit", limit)}
        jobs = [dead["job"] for dead in (await self._engine().read("/v1/queue/dead", body)).get("jobs", ())]
        return list(map(_dead_job, jobs))

    async def revive(self, ids: Iterable[str] | None = None, *, force: bool = False) -> int:
        """Requeues the given dead-lettered jobs, or all of them. Returns how many were requeued.

        A superseded job is requeued only with `force`, which needs `ids`. Its older payload then
        runs after the newer one.
        """
        selection: Json = {"all": True} if ids is None else {"ids": wire.many("ids", ids)}
        response = await self._bulk_write("/v1/queue/revive", {**selection, "force": bool(force)})
        return int(response.get("revived", 0))

    async def run_now(self, ids: Iterable[str]) -> int:
        """Ends the delay or retry backoff of the given jobs. Returns how many became available."""
        response = await self._engine().write("/v1/queue/run-now", {"queue": self._name, "ids": wire.many("ids", ids)})
        return int(response.get("promoted", 0))

    async def cancel(self, job_id: str) -> bool:
        """Deletes a job in any state and returns whether it existed. A running handler is signalled."""
        response = await self._engine().write("/v1/queue/cancel", {"queue": self._name, "ids": [job_id]})
        return bool(response.get("cancelled"))

    async def set_schedule(
        self,
        name: str,
        cron: str,
        payload: Content = "",
        *,
        time_zone: str = "",
        priority: int | None = None,
        missed: Missed | None = None,
        overlap: Overlap = "ALLOW",
        tenant: str = "",
        key: str = "",
        attempts: int | None = None,
    ) -> Schedule:
        """Creates or replaces a schedule, which pushes a job at each tick. A paused schedule stays paused.

        `cron` may start with a field for the seconds. `time_zone` is an IANA name, and defaults to UTC.
        By default, the last missed tick runs. `tenant`, `key` and `attempts` apply to each job, as in `push`.
        """
        options = {"missed": missed, "tenant": tenant, "key": key, "attempts": attempts}
        fields: Json = {"cron": cron, "time_zone": time_zone, "overlap": overlap}
        fields |= {field: value for field, value in options.items() if value}
        return await self._set_schedule(name, {**fields, **_push.content(payload, priority)})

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

    def worker(
        self, handler: Handler, *, middleware: Sequence[Middleware] = (), **options: Unpack[WorkerOptions]
    ) -> Worker:
        """Returns a worker that runs in the background once it is started with `await` or `async with`.

        `middleware` wraps the handler. The first one is the outermost.
        """
        return Worker(self._engine, self._name, wrap(handler, middleware, checked), options)

    async def work(
        self, handler: Handler, *, middleware: Sequence[Middleware] = (), **options: Unpack[WorkerOptions]
    ) -> None:
        """Runs a worker until the client is closed. Cancelling the call stops the worker gracefully."""
        await self.worker(handler, middleware=middleware, **options)._work()


def _filters(tenant: str | None, job_set: str | None) -> Json:
    return {field: wire.text(field, name) for field, name in (("tenant", tenant), ("set", job_set)) if name is not None}


def _size(job: Json) -> int:
    return len(json.dumps(job, default=repr))


async def _split(jobs: Iterable[Json], batch_bytes: int) -> list[list[Json]]:
    """Divides encoded jobs into requests."""
    parts: list[list[Json]] = [[]]
    total = part_size = 0
    for job in jobs:
        size = _size(job)
        if parts[-1] and (part_size + size > _PART_BYTES or len(parts[-1]) == _PART_JOBS):
            parts.append([])
            part_size = 0
            # Encoding millions of jobs must not hold up the session's renewals.
            await asyncio.sleep(0)
        parts[-1].append(job)
        part_size += size
        total += size
    return parts if total > batch_bytes else [[job for part in parts for job in part]]


def _stats(stats: Json) -> QueueStats:
    names = ("free", "taken", "delayed", "behind", "dead", "waiting", "completed")
    return QueueStats(*(int(stats.get(name, 0)) for name in names))


def _tenant(info: Json) -> TenantInfo:
    return TenantInfo(info.get("tenant", ""), int(info.get("available", 0)), int(info.get("claimed", 0)))


def _job_set(info: Json) -> JobSetInfo:
    parts, dead, total, finished = (int(info.get(name, 0)) for name in ("parts", "dead", "total", "finished"))
    return JobSetInfo(info.get("name", ""), parts, dead, info.get("waiting_job", ""), total, finished)


def _dead_job(job: Json) -> DeadJob:
    superseded = bool(job.get("superseded"))
    return DeadJob(job["id"], wire.content(job), job.get("attempt", 0), job.get("last_error", ""), superseded)


def _policy(response: Json) -> QueuePolicy:
    stored: Json = {}
    for name in QueuePolicy.__annotations__:
        value = response.get("policy", {}).get(f"{name}_ms" if name in _POLICY_DURATIONS else name)
        if value is not None:
            stored[name] = int(value) / 1000 if name in _POLICY_DURATIONS else int(value)
    return QueuePolicy(**stored)


def _pushed(response: Json) -> Pushed:
    return Pushed(response.get("id", ""), bool(response.get("existed")))


def _schedule(info: Json) -> Schedule:
    schedule, last_run = info["schedule"], None
    if (run := info.get("last_run")) and (tick := wire.timestamp(run, "scheduled_ms")):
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
        wire.timestamp(info, "next_run_ms"),
        last_run,
        wire.timestamp(info, "last_success_ms"),
        info.get("failures", 0),
        info.get("problem", ""),
        info.get("skips", 0),
        schedule.get("tenant", ""),
        schedule.get("key", ""),
        schedule.get("attempts") or None,
    )
