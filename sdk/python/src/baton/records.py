"""Plain values that the threaded API and the asyncio API share. Durations are in seconds."""

import json
from collections.abc import Callable, Mapping
from dataclasses import Field, dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, ClassVar, Literal, Protocol
from uuid import UUID

from . import errors

Data = str | bytes
"""A key or a value. Text is encoded as UTF-8."""


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Field[Any]]]


Payload = str | bytes | dict[str, Any] | list[Any]
"""Text, bytes, or a JSON object or array."""

Content = Payload | int | float | _Dataclass | UUID | date | Decimal
"""The payload or the output of a job. Anything but text and bytes is encoded as JSON."""

Duration = float | timedelta
"""A duration of the queue API. A number is in seconds."""

PushMiddleware = Callable[[str, dict[str, str]], object]
"""Gets the queue's name and the headers of a new job, and may edit the headers. An exception aborts the push."""

OnDuplicate = Literal["SKIP", "RUN_AFTER", "REPLACE"]
"""The effect of a push whose key is in use.

`SKIP` pushes nothing. `RUN_AFTER` pushes a job only if the existing one is running, and starts it afterwards. `REPLACE`
does the same, and also gives the new payload to a job that is still waiting.
A running job is superseded: it is deleted however its attempt ends. A dead job is deleted at once.
"""

JobState = Literal["AVAILABLE", "CLAIMED", "DELAYED", "BLOCKED", "DEAD", "COMPLETED"]
"""`DELAYED` includes retry backoff. A `BLOCKED` job waits for its group or for a set."""

Status = Literal["READY", "DRAINING", "FAILING"]

SessionState = Literal["idle", "connected", "at_risk", "suspended", "lost", "closed"]
"""`at_risk` means that half of the safe time has passed without a renewal. `lost` lasts until a new session opens.

`suspended` means that the deadline has passed, but not the `session_grace` after it.
"""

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
    error: errors.BatonError | None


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
    """A job for `Queue.push_many` or a batch. See `PushOptions` for the fields."""

    payload: Content
    priority: int | None = None
    delay: Duration = 0
    group: str = ""
    key: str = ""
    headers: Mapping[str, str] | None = None
    attempts: int | None = None
    time_limit: Duration | None = None
    start_at: datetime | None = None
    on_duplicate: OnDuplicate = "SKIP"
    tenant: str = ""
    part_of: str = ""
    after: str = ""
    allow_dead_parts: bool = False


@dataclass(frozen=True)
class Pushed:
    """The result of a push. `existed` means that a job with the same key was already there: see `unique_for`."""

    id: str
    existed: bool


@dataclass(frozen=True)
class PushedBatch:
    """The result of `Queue.push_batch`, with one item for each part and each waiting job."""

    set: str
    """Name of the batch's set, for `Queue.jobs` and `Queue.purge`."""
    parts: list[Pushed]
    then: list[Pushed]


@dataclass(frozen=True)
class BatchOutcome:
    """The parts of the set that a job waits for. The counts are final once the job is released."""

    total: int
    finished: int
    dead: int


@dataclass(frozen=True)
class DeadJob:
    """A job in the dead-letter queue."""

    id: str
    data: bytes
    attempts: int
    last_error: str
    superseded: bool = False
    """See `JobInfo.superseded`."""


@dataclass(frozen=True)
class JobRef:
    """Identifies a job."""

    queue: str
    id: str


@dataclass(frozen=True)
class JobProgress:
    """The progress of a running job."""

    percent: int
    message: str


@dataclass(frozen=True)
class JobOutput:
    """The result of a completed job."""

    data: bytes

    @property
    def text(self) -> str:
        """The output, decoded like `Job.text`."""
        return self.data.decode("utf-8-sig")

    def json(self) -> Any:
        """Parses the output as JSON."""
        return json.loads(self.text)


@dataclass(frozen=True)
class JobFailure:
    """A failed or abandoned attempt."""

    attempt: int
    error: str
    stack_trace: str
    failed_at: datetime | None
    worker: str


@dataclass(frozen=True)
class JobInfo:
    """A job and its status."""

    id: str
    state: JobState
    data: bytes
    """The payload. Empty for a completed job whose payload exceeded 64 KiB."""
    headers: Mapping[str, str]
    group: str
    key: str
    priority: int
    attempt: int
    """Number of attempts that have started."""
    last_error: str
    failures: list[JobFailure]
    """The last five failed attempts, oldest first."""
    enqueued_at: datetime | None
    due_at: datetime | None
    """When a delayed job becomes available. `None` for a waiting suspect or successor."""
    finished_at: datetime | None
    """When the job was completed or dead-lettered."""
    worker: str
    """Label of the worker that has claimed the job."""
    progress: JobProgress | None
    output: JobOutput | None
    follow_ups: list[JobRef]
    """The jobs that were pushed with the acknowledgement of a completed job."""
    tenant: str = ""
    part_of: str = ""
    after: str = ""
    superseded: bool = False
    """Whether the job is dead, and a newer job with its key has been pushed. See `Queue.revive`."""
    batch: BatchOutcome | None = None
    """Only for a job that waits or has waited for a set."""


@dataclass(frozen=True)
class QueueStats:
    """The number of jobs in each state, and of idle workers."""

    available: int
    claimed: int
    delayed: int
    blocked: int
    dead: int
    idle_workers: int
    completed: int = 0


@dataclass(frozen=True, init=False)
class QueuePolicy:
    """Settings that are stored with a queue. `None` means that a setting is not specified."""

    attempts: int | None = None
    """Attempts after which a job is dead-lettered. 0 means unlimited."""
    backoff: float | None = None
    backoff_max: float | None = None
    jitter_percent: int | None = None
    time_limit: float | None = None
    capacity: int | None = None
    dead_retention: float | None = None
    concurrency: int | None = None
    completed_retention: float | None = None
    """How long an acknowledged job and its output are kept. Default: not at all."""
    rate_limit: int | None = None
    """Maximum number of jobs that all workers together claim per `rate_period`, which defaults to 1 s."""
    rate_period: float | None = None
    tenant_concurrency: int | None = None
    """Maximum number of one tenant's jobs that run at once. Jobs without a tenant have no limit."""
    unique_for: float | None = None
    """How long the key of an acknowledged job stays in use, so that a repeated push adds nothing."""

    # Not generated, because a duration may be passed as a timedelta but is always read in seconds.
    def __init__(
        self,
        attempts: int | None = None,
        backoff: Duration | None = None,
        backoff_max: Duration | None = None,
        jitter_percent: int | None = None,
        time_limit: Duration | None = None,
        capacity: int | None = None,
        dead_retention: Duration | None = None,
        concurrency: int | None = None,
        completed_retention: Duration | None = None,
        rate_limit: int | None = None,
        rate_period: Duration | None = None,
        tenant_concurrency: int | None = None,
        unique_for: Duration | None = None,
    ) -> None:
        arguments = dict(locals())
        for name in QueuePolicy.__annotations__:
            value = arguments[name]
            object.__setattr__(self, name, value.total_seconds() if isinstance(value, timedelta) else value)


@dataclass(frozen=True)
class TenantInfo:
    """A tenant's job counts. `available` includes the jobs that `tenant_concurrency` holds back."""

    tenant: str
    available: int
    claimed: int


@dataclass(frozen=True)
class JobSetInfo:
    """A set that a job waits for. `parts` counts the unfinished parts, including the dead ones."""

    name: str
    parts: int
    dead: int
    waiting_job: str
    total: int = 0
    finished: int = 0


@dataclass(frozen=True)
class QueueInfo:
    """A queue's settings and job counts. `oldest_age` is how long the oldest available job has waited."""

    stats: QueueStats
    policy: QueuePolicy
    paused: bool
    oldest_age: float | None
    tenants: tuple[TenantInfo, ...] = ()
    """The ten largest tenants, largest first."""
    sets: tuple[JobSetInfo, ...] = ()
    """Up to ten sets: first those with the most dead parts, then the largest."""
    held_back_by: str = ""
    """A queue that this queue's follow-ups have overfilled. The tenants that feed it are slowed until it has room."""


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
class Blocker:
    """A foreign key. It blocks the waiters with a greater token. `session` is the ID of its lease, or 0 for none."""

    key: str
    token: int
    session: int
    label: str


@dataclass(frozen=True)
class LockStatus:
    """The state of a lock, semaphore or election. Waiters are in order of succession. Only a semaphore has a limit."""

    holders: list[Participant]
    waiters: list[Participant]
    limit: int | None
    blockers: list[Blocker] = field(default_factory=list)
    """Foreign keys, oldest first: keys under the name that block it without holding it or waiting for it, such as the
    holder of a nested name. The server may list only the oldest."""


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
    skips: int = 0
    """Number of consecutive ticks that were skipped, up to the latest one."""
    tenant: str = ""
    key: str = ""
    attempts: int | None = None


@dataclass(frozen=True)
class KeyEvent:
    """A change of a key. The events of one transaction share a revision. A deletion has an empty value."""

    type: Literal["PUT", "DELETE"]
    key: bytes
    value: bytes
    revision: int
