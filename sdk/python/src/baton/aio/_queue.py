"""Job queues."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING

from .._core import wire
from .._core.engine import EngineRef
from .._core.wire import Json
from ..errors import Invalid
from ..records import DeadJob, NewJob, Payload, Pushed, QueuePolicy, QueueStats
from ._worker import Job, Worker, WorkerOptions

if TYPE_CHECKING:
    from typing_extensions import Unpack

_POLICY_DURATIONS = ("backoff", "backoff_max", "time_limit", "dead_retention")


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
        """Enqueues several jobs in order, in one request."""
        encoded = [_new_job(job if isinstance(job, NewJob) else NewJob(job)) for job in wire.many("jobs", jobs)]
        response = await self._engine().write("/v1/queue/push-all", {"queue": self._name, "jobs": encoded})
        return [_pushed(job) for job in response.get("jobs", ())]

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

    def worker(self, handler: Callable[[Job], Awaitable[object]], **options: Unpack[WorkerOptions]) -> Worker:
        """Returns a worker that runs in the background once it is started with `await` or `async with`."""
        return Worker(self._engine, self._name, handler, options)

    async def work(self, handler: Callable[[Job], Awaitable[object]], **options: Unpack[WorkerOptions]) -> None:
        """Runs a worker until the client is closed. Cancelling the call stops the worker gracefully."""
        async with self.worker(handler, **options) as worker:
            await worker.wait()
        await self._engine().finish_close(asyncio.current_task())


def _new_job(job: NewJob) -> Json:
    payload = job.payload
    if not isinstance(payload, (str, bytes)):
        try:
            payload = json.dumps(payload, allow_nan=False)
        except (TypeError, ValueError) as error:
            raise Invalid(f"invalid payload: {error}; pass str, bytes or a JSON value") from None
    body = {"data": wire.encode("payload", payload), "delay_ms": wire.millis("delay", job.delay)}
    body.update(group=job.group, key=job.key)
    return body if job.priority is None else {**body, "priority": job.priority}


def _pushed(response: Json) -> Pushed:
    return Pushed(response.get("id", ""), bool(response.get("existed")))
