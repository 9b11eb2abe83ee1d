"""Measures how much a busy machine delays a process, so that a time limit can exclude that."""

import asyncio
import math
from collections.abc import Awaitable, Callable

from ..waiting import now

#: Seconds of delay that the samples may miss, such as that of a single thread.
SLACK = 0.5
_PERIOD = 0.1


class Delays:
    """The times at which a trivial call was due but had not returned.

    They include the lag of the runner's own loop and the suspensions of the process. All time
    before the first sample and after the last one counts as delay.
    """

    def __init__(self) -> None:
        self._samples: list[tuple[float, float]] = []
        self._due = -math.inf

    async def sample(self, call: Callable[[], Awaitable[object]]) -> None:
        await call()
        self._samples.append((self._due, now()))
        self._due = now() + _PERIOD
        await asyncio.sleep(_PERIOD)

    def _within(self, start: float, end: float) -> list[float]:
        return [max(0, min(end, returned) - max(start, due)) for due, returned in (*self._samples, (self._due, math.inf))]

    def between(self, start: float, end: float) -> float:
        """Returns twice the delay in that interval, because real work waits for the CPU more often than a sample does."""
        return 2 * sum(self._within(start, end))

    def longest(self, since: float) -> float:
        return max(self._within(since, now()))
