"""Orders the overlapping calls of one client that share a name."""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection
from typing import TypeVar

from ..errors import OutcomeUnknown, Unavailable
from .timing import Signal, now, wait_any

T = TypeVar("T")


class _Turn:
    def __init__(self) -> None:
        self.moved = Signal()
        # The outage that has failed a call ahead of this one.
        self.outage: Exception | None = None


class CallOrder:
    """A wait queue for each name. A call is sent once it is the first in all of its queues."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._queues: dict[str, OrderedDict[_Turn, None]] = {}

    async def run(self, names: Collection[str], call: Callable[[], Awaitable[T]]) -> T:
        """Makes a call after the earlier ones that have one of its distinct `names`."""
        if not names:
            return await call()
        turn, began, outage = _Turn(), now(), None
        for name in names:
            self._queues.setdefault(name, OrderedDict())[turn] = None
        try:
            for name in names:
                while next(iter(self._queues[name])) is not turn:
                    await wait_any(math.inf, turn.moved)
            # Otherwise each waiting call would add its own timeout to the wait of the others.
            if (outage := turn.outage) and now() - began >= self._timeout:
                raise Unavailable(f"an earlier call with the same group or key has failed: {outage}")
            outage = None
            try:
                return await call()
            except (Unavailable, OutcomeUnknown) as error:
                outage = error
                raise
        finally:
            for name in names:
                self._leave(name, turn, outage)

    def _leave(self, name: str, turn: _Turn, outage: Exception | None) -> None:
        queue = self._queues[name]
        del queue[turn]
        if not queue:
            del self._queues[name]
            return
        first = next(iter(queue))
        first.outage = first.outage or outage
        first.moved._pulse()
