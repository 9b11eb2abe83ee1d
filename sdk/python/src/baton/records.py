"""Plain values that the threaded API and the asyncio API share. Durations are in seconds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, Union

from .errors import BatonError

Data = Union[str, bytes]
"""A key or a value. Text is encoded as UTF-8."""

Payload = Union[str, bytes, dict[str, Any], list[Any]]
"""The content of a job. A dict or a list is encoded as JSON."""

Status = Literal["READY", "DRAINING", "FAILING"]

SessionState = Literal["idle", "connected", "at_risk", "lost", "closed"]
"""`at_risk` means that half of the safe time has passed without a renewal. `lost` lasts until a new session opens."""

Missed = Literal["SKIP", "LAST", "ALL"]
"""Which ticks push a job after an outage: the latest if it is at most 30 s late, the latest, or all."""

Overlap = Literal["ALLOW", "FORBID", "SERIALIZE"]
"""The effect of a tick whose previous job is still queued: a concurrent job, none, or one that runs afterwards."""


@dataclass(frozen=True)
class Capabilities:
    """The version, features and limits of a member."""

    version: str
    features: frozenset[str]
    paths: frozenset[str]
    min_ttl: float
    max_request_bytes: int


@dataclass(frozen=True)
class Health:
    """The result of a health check. `time_left` is the time until the session is lost unless a renewal succeeds."""

    healthy: bool
    state: SessionState
    time_left: float
    error: BatonError | None


@dataclass(frozen=True)
class KeyValue:
    """A stored key. `revision` is that of its last modification."""

    key: bytes
    value: bytes
    revision: int


@dataclass(frozen=True)
class Leader:
    """The leader of an election. A later leader has a higher token."""

    token: int
    value: str
    label: str


@dataclass(frozen=True)
class Instance:
    """One process of a service. `id` defaults to the address."""

    address: str
    id: str = ""
    weight: int = 1
    status: Status = "READY"
    metadata: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class NewJob:
    """A job for `Queue.push_many`. The fields are those of `Queue.push`."""

    payload: Payload
    priority: int | None = None
    delay: float = 0
    group: str = ""
    key: str = ""


@dataclass(frozen=True)
class Pushed:
    """The result of a push. `existed` means that a job with the same key was already queued."""

    id: str
    existed: bool


@dataclass(frozen=True)
class DeadJob:
    """A job in the dead-letter queue."""

    id: str
    data: bytes
    attempts: int
    last_error: str


@dataclass(frozen=True)
class QueueStats:
    """The number of jobs in each state, and of idle workers."""

    available: int
    claimed: int
    delayed: int
    blocked: int
    dead: int
    idle_workers: int


@dataclass(frozen=True)
class QueuePolicy:
    """Settings that are stored with a queue. `None` means that a setting is not specified."""

    attempts: int | None = None
    backoff: float | None = None
    backoff_max: float | None = None
    jitter_percent: int | None = None
    time_limit: float | None = None
    capacity: int | None = None
    dead_retention: float | None = None
    concurrency: int | None = None


@dataclass(frozen=True)
class Participant:
    """A holder or waiter. `permits` is 0 except for a semaphore, and only a waiting candidate can have a `priority`."""

    token: int
    session: int
    value: str
    label: str
    shared: bool
    permits: int
    priority: int | None


@dataclass(frozen=True)
class LockStatus:
    """The state of a lock, semaphore or election. Waiters are in order of succession. Only a semaphore has a limit."""

    holders: list[Participant]
    waiters: list[Participant]
    limit: int | None


@dataclass(frozen=True)
class ScheduleRun:
    """The outcome of a schedule's tick, such as `QUEUED`, `SUCCEEDED`, `FAILED` or `SKIPPED`."""

    scheduled: datetime
    job_id: str
    result: str
    detail: str


@dataclass(frozen=True)
class Schedule:
    """A schedule and its status. `problem` says why it cannot run, and `failures` counts since the last success."""

    name: str
    cron: str
    data: bytes
    time_zone: str
    priority: int | None
    missed: Missed
    overlap: Overlap
    paused: bool
    next_run: datetime | None
    last_run: ScheduleRun | None
    last_success: datetime | None
    failures: int
    problem: str


@dataclass(frozen=True)
class KeyEvent:
    """A change of a key. The events of one transaction share a revision. A deletion has an empty value."""

    type: Literal["PUT", "DELETE"]
    key: bytes
    value: bytes
    revision: int
