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


@dataclass(frozen=True)
class Settings:
    seed: int
    faults: Faults = Faults.NONE
    #: Multiplies the number of jobs and the time over which they are pushed.
    scale: int = 1
    #: Whether the SDKs are the last release's, whose run omits the job features that the release lacks.
    is_released: bool = False

    @property
    def is_strict(self) -> bool:
        """Whether nothing excuses a repeated job, a lost hold or a failed call."""
        return self.faults in (Faults.NONE, Faults.RESTARTS)

    @property
    def seconds(self) -> float:
        """Minimum duration of the busy phase."""
        return (18.0 if self.faults == Faults.OUTAGES else 12.0) * self.scale

    @property
    def ttl(self) -> int:
        """The session TTL. A long job outlasts two of the session's keepalives, and a crash outlasts the session."""
        return 12 if self.is_strict else 5

    @property
    def quota_bytes(self) -> int | None:
        """The storage quota of a run that ends with a full store. The rest of the run stays far below it."""
        return self.scale * (64 << 20) if self.faults == Faults.CRASHES and self.seed % 2 == 0 else None

    def random(self, purpose: str) -> random.Random:
        """Returns an independent stream, so that timing in one part of the application does not change another."""
        return random.Random(f"{self.seed} {purpose}")
