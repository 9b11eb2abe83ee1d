"""The parameters of one run."""

import enum
import random
from dataclasses import dataclass


class Faults(enum.StrEnum):
    NONE = "none"
    #: A rolling restart, which no application should notice.
    RESTARTS = "restarts"
    #: Crashes, pauses and partitions of members and clients, which can cost sessions.
    CRASHES = "crashes"
    #: Outages of the cluster and partitions of clients that outlast the TTL. They come one at a
    #: time, so the recovery from each can be judged.
    OUTAGES = "outages"
    #: Outages that end badly, for leaders, holders and handlers that use the cluster in their work.
    RECOVERIES = "recoveries"


class Avoid(enum.StrEnum):
    """The inputs that a released SDK or server lacks or is known to mishandle."""

    #: Follow-ups that are pushed to full queues.
    CAPACITIES = "capacities"
    #: Errors that leave a leader's callback during an outage.
    ESCAPING_ERRORS = "escaping-errors"
    JAVA_CONCURRENCY = "java-concurrency"
    #: Tenants and sets, and the deletion of superseded jobs.
    JOB_RELATIONS = "job-relations"
    LARGE_INTEGERS = "large-integers"
    NULL_MEMBERS = "null-members"
    OVERLAPPING_PUSHES = "overlapping-pushes"
    PUSHES_DURING_CLOSE = "pushes-during-close"
    RESTORES = "restores"
    #: A lock that its client acquires again while the release may be pending.
    REUSED_LOCKS = "reused-locks"
    #: The released server takes a Rust session for one thread. It reports a false deadlock if an SDK
    #: nests two locks while one Rust task holds the inner lock and another waits for the outer one.
    SHARED_INNER_LOCKS = "shared-inner-locks"
    SLOW_RECOVERIES = "slow-recoveries"
    UNPRINTABLE_ERRORS = "unprintable-errors"


@dataclass(frozen=True)
class Settings:
    seed: int
    faults: Faults = Faults.NONE
    avoid: frozenset[Avoid] = frozenset()
    #: Multiplies the number of jobs and the time over which they are pushed.
    scale: int = 1

    @property
    def is_strict(self) -> bool:
        """Whether nothing excuses a repeated job, a lost hold or a failed call."""
        return self.faults in (Faults.NONE, Faults.RESTARTS)

    @property
    def has_relations(self) -> bool:
        return Avoid.JOB_RELATIONS not in self.avoid

    @property
    def has_capacities(self) -> bool:
        return Avoid.CAPACITIES not in self.avoid

    @property
    def seconds(self) -> float:
        """Minimum duration of the busy phase."""
        return (18.0 if self.faults == Faults.OUTAGES else 12.0) * self.scale

    @property
    def ttl(self) -> int:
        """The session TTL. A long job outlasts two of the session's keepalives, and a crash outlasts the session."""
        return 12 if self.is_strict else 5

    def random(self, purpose: str) -> random.Random:
        """Returns an independent stream, so that timing in one part of the application does not change another."""
        return random.Random(f"{self.seed} {purpose}")
