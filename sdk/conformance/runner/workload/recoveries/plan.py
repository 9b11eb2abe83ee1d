"""Draws the settings of a client, the routine of its work, and the ending of a fault."""

import enum
import random
from dataclasses import dataclass

#: Seconds. Each grace period and command timeout is either below or above both TTLs, and the two
#: lists interleave, so all six orders of the three settings occur.
TTLS = (5, 8)
LONG_GRACE = 60
_GRACE_PERIODS = (0, 0, 1, 3, LONG_GRACE)
_COMMAND_TIMEOUTS = (2, 2, 12, 12, 70)
#: The SDKs' first attempt of a call times out after this many seconds.
_FIRST_ATTEMPT = 1.5
#: A slow response arrives this many seconds after the first attempt's timeout.
_LATENESS = 0.2
#: A late release still arrives within its first attempt.
_RELEASE_DELAY = 1.0


class Step(enum.StrEnum):
    IDLE = "idle"
    #: A fenced write, from another thread or task than the work's own.
    WRITE = "write"
    PUSH = "push"
    #: A nested lock with a short timeout.
    LOCK = "lock"
    TRY_LOCK = "try-lock"
    #: A nested try-lock that the work keeps until its loss.
    KEEP_LOCK = "keep-lock"


class Ending(enum.StrEnum):
    AT_ONCE = "at once"
    SLOW_RESPONSES = "with slow responses"
    SLOW_COMMITS = "with slow commits"
    #: Later calls overtake a release, as they do if its connection has lost a packet.
    LATE_RELEASES = "with late releases"
    FLAPPING = "by flapping"


@dataclass(frozen=True)
class Timeouts:
    ttl: int
    grace: int
    command: int

    @property
    def environment(self) -> dict[str, str]:
        return {"BATON_COMMAND_TIMEOUT": f"{self.command}s"} | ({"BATON_SESSION_GRACE": f"{self.grace}s"} if self.grace else {})

    def delay(self, ending: Ending) -> float:
        """Returns the seconds that the ending adds to the calls that it affects."""
        return {
            Ending.SLOW_RESPONSES: min(self.ttl / 5, _FIRST_ATTEMPT) + _LATENESS,
            Ending.SLOW_COMMITS: _FIRST_ATTEMPT + _LATENESS,
            Ending.LATE_RELEASES: _RELEASE_DELAY,
        }.get(ending, 0)


@dataclass(frozen=True)
class Routine:
    """The behaviour of a leader, holder or handler."""

    steps: tuple[Step, ...]
    #: The outcome of `finish` after a step has failed, or `None` if the work catches the error.
    on_error: str | None
    #: The outcome of `finish` after the loss signal.
    on_signal: str


def draw_timeouts(rng: random.Random, *, has_long_grace: bool) -> Timeouts:
    grace = LONG_GRACE if has_long_grace else rng.choice(_GRACE_PERIODS)
    return Timeouts(rng.choice(TTLS), grace, rng.choice(_COMMAND_TIMEOUTS))


def draw_routine(rng: random.Random, *, is_job: bool) -> Routine:
    # A job has no fenced write, and its success would empty the queue.
    steps = [step for step in Step if not (is_job and step == Step.WRITE)]
    on_error = rng.choice(("rethrow", "rethrow", "wrap", None))
    on_signal = rng.choice(("stop", "fail") if is_job else ("stop", "fail", "ok"))
    return Routine(tuple(rng.sample(steps, rng.randint(1, 2))), on_error, on_signal)


def draw_ending(rng: random.Random, timeouts: Timeouts, *, is_opaque: bool) -> Ending:
    """`is_opaque` means that the proxy cannot read the client's requests, and so cannot single out commits or releases."""
    endings = [Ending.AT_ONCE, Ending.FLAPPING, *([] if is_opaque else [Ending.LATE_RELEASES] * 2)]
    # With a short command timeout, normal work fails on a slow cluster too.
    if timeouts.command > timeouts.ttl:
        endings += [Ending.SLOW_RESPONSES, Ending.SLOW_RESPONSES if is_opaque else Ending.SLOW_COMMITS] * 2
    return rng.choice(endings)
