"""Generates the jobs of a run from its seed."""

import enum
from dataclasses import dataclass, field, replace

from . import values
from .settings import Settings

QUEUES = ("queue.a", "queue.b", "queue.c")
#: Chains of follow-ups begin in the first queue of the pipeline. The other queues have these capacities.
PIPELINE = ("queue.stage-a", "queue.stage-b", "queue.stage-c")
CAPACITIES = dict(zip(PIPELINE[1:], (3, 1), strict=True))
#: The job quota of the last queue. Retained jobs count, so the queue exceeds it for the second half of a run.
QUOTA_JOBS = 20
_PIPELINE_BURSTS = 4
#: The jobs that are pushed before any worker may claim one, and those that are pushed during the busy phase.
_BACKLOG_JOBS = 200
_LATER_JOBS = 200
_LONG_SECONDS = (9, 13)
_TENANTS = ("acme", "a/b.t0", "Köln %00")
TENANT_CONCURRENCY = 2
DEFAULT_ATTEMPTS = 25


class Outcome(enum.StrEnum):
    """The ways in which a handler ends, by their names in the driver protocol."""

    OK = "ok"
    FAIL = "fail"
    UNPRINTABLE = "unprintable"
    POSTPONE = "postpone"
    PERMANENT = "permanent"


class Link(enum.Enum):
    """What the jobs of a burst share."""

    NOTHING = enum.auto()
    GROUP = enum.auto()
    KEY = enum.auto()
    #: A key, with pushes that replace the waiting job.
    REPLACED_KEY = enum.auto()


@dataclass(frozen=True)
class JobPlan:
    number: int
    queue: str
    payload: bytes
    #: The outcome of each start. The last one ends the job.
    outcomes: tuple[Outcome, ...] = (Outcome.OK,)
    #: Duration of the first start. Later ones are short.
    seconds: float = 0
    #: The text of the handler's error, and the value of its result key.
    text: str = ""
    has_result: bool = False
    follow_up: JobPlan | None = None
    #: Seconds after its push at which the job is cancelled. Its handler runs until it is signalled.
    cancel_after: float | None = None
    #: Whether the handler runs until all slots of all workers are busy.
    fills_slot: bool = False
    #: A follow-up inherits its tenant.
    tenant: str = ""
    part_of: str = ""
    after: str = ""
    allows_dead_parts: bool = False
    #: The job's own deduplication key, in a queue with `unique_for`. Such a job is pushed several times.
    unique_key: str = ""

    @property
    def relations(self) -> dict[str, str]:
        return {"tenant": self.tenant, "part_of": self.part_of, "after": self.after}

    @property
    def is_long(self) -> bool:
        return self.seconds >= _LONG_SECONDS[0]

    @property
    def dies(self) -> bool:
        return self.outcomes[-1] != Outcome.OK

    @property
    def is_json(self) -> bool:
        return self.payload.startswith(b"{")

    @property
    def attempts(self) -> int | None:
        """The job's own limit, if it ends by reaching one."""
        if self.outcomes[-1] in (Outcome.OK, Outcome.PERMANENT):
            return None
        return sum(outcome != Outcome.POSTPONE for outcome in self.outcomes)


@dataclass(frozen=True)
class Burst:
    """Pushes that one client makes at once."""

    #: Seconds into the busy phase, or 0 for the backlog.
    at: float
    link: Link
    #: The group, key or set.
    name: str
    jobs: list[JobPlan] = field(default_factory=list)


def _with_tenant(job: JobPlan, tenant: str) -> JobPlan:
    # Long jobs that wait for each other would prolong the run.
    if job.is_long:
        return job
    return replace(job, tenant=tenant, follow_up=job.follow_up and _with_tenant(job.follow_up, tenant))


def _as_part(job: JobPlan, queue: str, name: str, *, may_die: bool) -> JobPlan:
    """Adds a job and its follow-ups to a set, up to the first one that will be cancelled or must not die."""
    if (job.dies and not may_die) or job.cancel_after is not None:
        return job
    follow_up = job.follow_up
    if follow_up and not job.dies:
        follow_up = _as_part(follow_up, queue, name, may_die=may_die)
    return replace(job, queue=queue, part_of=name, follow_up=follow_up)


class Generator:
    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._rng = settings.random("jobs")
        self._count = 0

    def bursts(self) -> list[Burst]:
        bursts = []
        while self._count < _BACKLOG_JOBS * self._settings.scale:
            bursts.append(self._burst(0))
        while self._count < (_BACKLOG_JOBS + _LATER_JOBS) * self._settings.scale:
            bursts.append(self._burst(self._rng.uniform(0.01, self._settings.seconds)))
        pipeline = [self._pipeline_burst(index) for index in range(_PIPELINE_BURSTS * self._settings.scale)]
        if not self._settings.is_released:
            pipeline = [*(each for burst in pipeline for each in self._repeated(burst)), self._direct_burst()]
        return [*map(self._with_relations, bursts), *pipeline]

    def _repeated(self, burst: Burst) -> tuple[Burst, Burst]:
        """Gives a pipeline's jobs keys and tenants, usually makes them a batch, and repeats that before or after it has ended."""
        rng = self._rng
        tenants = ("", *_TENANTS)
        *jobs, last = (replace(_with_tenant(job, rng.choice(tenants)), unique_key=f"job {job.number}") for job in burst.jobs)
        if burst.at == 0 or rng.random() < 0.5:
            jobs, last = [replace(job, part_of=burst.name) for job in jobs], replace(last, after=burst.name)
        first = replace(burst, jobs=[*jobs, last])
        return first, replace(first, at=min(burst.at + rng.choice((0.01, 0.3, 3)), self._settings.seconds))

    def _direct_burst(self) -> Burst:
        """Returns as many direct pushes as a queue has room for, while the backlog's follow-ups overfill that queue."""
        jobs = [self.simple(PIPELINE[1], fills_slot=False) for _ in range(CAPACITIES[PIPELINE[1]])]
        return Burst(self._rng.uniform(0.1, 1), Link.NOTHING, "direct", jobs)

    def _pipeline_burst(self, index: int) -> Burst:
        at = self._rng.uniform(0.01, self._settings.seconds) if index else 0
        jobs = [self._chain(PIPELINE[0], self._rng.randint(1, 3)) for _ in range(10)]
        return Burst(at, Link.NOTHING, f"pipeline {index}", jobs)

    def _chain(self, queue: str, follow_ups: int) -> JobPlan:
        """Returns a job whose descendants visit the queues with capacities in any order, so also in cycles."""
        follow_up = self._chain(self._rng.choice(PIPELINE[1:]), follow_ups - 1) if follow_ups else None
        return replace(self.simple(queue, fills_slot=False), seconds=self._rng.uniform(0, 0.05), follow_up=follow_up)

    def shrinking_burst(self) -> Burst:
        """Returns chains through the pipeline, in which each follow-up is large, but smaller than its job."""
        jobs = []
        for _ in range(20):
            job = None
            for queue, size in zip(reversed(PIPELINE), (5_000, 10_000, 20_000), strict=True):
                parent = self.simple(queue, fills_slot=False)
                job = replace(parent, payload=parent.payload + b"x" * size, follow_up=job)
            assert job
            jobs.append(job)
        return Burst(0, Link.NOTHING, "shrinking", jobs)

    def _with_relations(self, burst: Burst) -> Burst:
        """May give a burst a tenant, and make its last job wait for the others."""
        rng = self._settings.random(f"relations {burst.name}")
        tenant = rng.choice(_TENANTS) if rng.random() < 0.5 else ""
        *jobs, last = (_with_tenant(job, tenant) for job in burst.jobs)
        if burst.link == Link.NOTHING and not last.is_long and rng.random() < 0.5:
            may_die = not self._settings.is_released and rng.random() < 0.5
            if may_die and not jobs[0].dies:
                jobs[0] = replace(jobs[0], outcomes=(*jobs[0].outcomes[:-1], Outcome.PERMANENT))
            jobs = [_as_part(job, job.queue, burst.name, may_die=may_die) for job in jobs]
            last = replace(last, after=burst.name, allows_dead_parts=may_die and rng.random() < 0.6)
        return replace(burst, jobs=[*jobs, last])

    def simple(self, queue: str, *, fills_slot: bool) -> JobPlan:
        self._count += 1
        return JobPlan(self._count, queue, f"{self._count}:".encode(), fills_slot=fills_slot)

    def _burst(self, at: float) -> Burst:
        rng = self._rng
        link = rng.choices(list(Link), (5, 2, 1, 1))[0]
        queue = rng.choice(QUEUES)
        burst = Burst(at, link, f"{self._count} {rng.choice(('plain', 'a:b', 'Köln', '%00'))}")
        for _ in range(rng.randint(2, 12)):
            # A large push is sent alone, so a small one can overtake it.
            burst.jobs.append(self._job(queue, link, is_large=rng.random() < 0.1, may_be_long=at == 0))
        return burst

    def _job(self, queue: str, link: Link, *, is_large: bool = False, may_be_long: bool = False) -> JobPlan:
        rng = self._rng
        self._count += 1
        number = self._count
        payload = values.payload(rng, number, is_large=is_large)
        seconds = rng.choice((0, 0, rng.uniform(0, 0.3)))
        if link == Link.REPLACED_KEY:
            return JobPlan(number, queue, payload, seconds=seconds)
        if link == Link.NOTHING and rng.random() < 0.05:
            return JobPlan(number, queue, payload, cancel_after=rng.uniform(0, 3))
        if link == Link.NOTHING and may_be_long and rng.random() < 0.4:
            seconds = rng.uniform(*_LONG_SECONDS)
        follow_up = self._follow_up() if rng.random() < 0.15 else None
        outcomes, text = self._outcomes(), rng.choice(values.TEXTS) * rng.choice((1, 1, 200))
        return JobPlan(number, queue, payload, outcomes, seconds, text, rng.random() < 0.15, follow_up)

    def _follow_up(self) -> JobPlan:
        """Returns a job without push options, which the drivers cannot give a follow-up."""
        job = self._job(self._rng.choice(QUEUES), Link.GROUP)
        return replace(job, outcomes=(*job.outcomes, Outcome.OK)) if job.attempts else job

    def _outcomes(self) -> tuple[Outcome, ...]:
        rng = self._rng
        failures = [Outcome.FAIL, Outcome.UNPRINTABLE]
        retries = rng.choices([*failures, Outcome.POSTPONE], k=rng.choices((0, 1, 3), (15, 4, 1))[0])
        return (*retries, rng.choices((Outcome.OK, Outcome.PERMANENT, rng.choice(failures)), (18, 1, 1))[0])
