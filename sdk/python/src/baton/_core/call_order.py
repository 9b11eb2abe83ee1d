"""Orders the overlapping calls of one client that share a name."""

import asyncio
import math
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Any

from ..errors import OutcomeUnknown, Unavailable
from .batch import CALLS_MAX
from .timing import Signal, now, wait_any
from .wire import Json


@dataclass
class Batchable[T]:
    """A call that can share a request with its neighbours in the wait queue of `name`."""

    name: str
    item: Json
    # Returns a result for each item, or None if each call must be made alone.
    send: Callable[[list[Json]], Awaitable[Sequence[T] | None]]


class _Turn:
    def __init__(self, names: Collection[str], batchable: Batchable[Any] | None) -> None:
        self.names = names
        self.batchable = batchable
        self.batch: _Batch | None = None
        self.moved = Signal()
        # The outage that has failed a call ahead of this one.
        self.outage: Exception | None = None


class _Batch:
    """One request for consecutive calls. Each keeps its turn, in case it must be made alone."""

    def __init__(self, turns: list[_Turn], request: Awaitable[Sequence[Any] | None]) -> None:
        self.positions = {turn: position for position, turn in enumerate(turns)}
        # Outlives a cancelled caller.
        self.task = asyncio.ensure_future(request)
        self.task.add_done_callback(lambda task: task.cancelled() or task.exception())
        self.task.add_done_callback(self._wake)

    def _wake(self, _: object) -> None:
        # If each call woke the next, each would take an iteration of the event loop.
        for turn in self.positions:
            turn.moved._pulse()

    def leave(self, turn: _Turn) -> None:
        del self.positions[turn]
        if not self.positions:
            self.task.cancel()


class CallOrder:
    """A wait queue for each name. A call is sent once it is the first in all of its queues."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._queues: dict[str, OrderedDict[_Turn, None]] = {}

    async def run[T](
        self, names: Collection[str], call: Callable[[], Awaitable[T]], batchable: Batchable[T] | None = None
    ) -> T:
        """Makes a call after the earlier ones that have one of its distinct `names`."""
        if not names:
            return await call()
        turn, began, outage = _Turn(names, batchable), now(), None
        for name in names:
            self._queues.setdefault(name, OrderedDict())[turn] = None
        try:
            for name in names:
                while not self._is_first(name, turn):
                    await wait_any(math.inf, turn.moved)
            # Otherwise each waiting call would add its own timeout to the wait of the others.
            if (outage := turn.outage) and now() - began >= self._timeout and not turn.batch:
                raise Unavailable(f"an earlier call with the same group or key has failed: {outage}")
            outage = None
            try:
                if batchable and not turn.batch:
                    self._start_batch(batchable)
                if batch := turn.batch:
                    while not batch.task.done():
                        await wait_any(math.inf, turn.moved)
                    results: Sequence[T] | None = batch.task.result()
                    if results:
                        return results[batch.positions[turn]]
                return await call()
            except (Unavailable, OutcomeUnknown) as error:
                outage = error
                raise
        finally:
            if turn.batch:
                turn.batch.leave(turn)
            for name in names:
                self._leave(name, turn, outage)

    def _is_first(self, name: str, turn: _Turn) -> bool:
        return next(iter(self._queues[name])) is turn

    def _start_batch[T](self, first: Batchable[T]) -> None:
        """Sends the first calls of a queue that wait for nothing else, if there are several."""

        def can_join(turn: _Turn) -> bool:
            return bool(turn.batchable) and all(name == first.name or self._is_first(name, turn) for name in turn.names)

        turns = list(takewhile(can_join, islice(self._queues[first.name], CALLS_MAX)))
        if len(turns) > 1:
            batch = _Batch(turns, first.send([turn.batchable.item for turn in turns if turn.batchable]))
            for turn in turns:
                turn.batch = batch

    def _leave(self, name: str, turn: _Turn, outage: Exception | None) -> None:
        queue = self._queues[name]
        del queue[turn]
        if not queue:
            del self._queues[name]
            return
        first = next(iter(queue))
        first.outage = first.outage or outage
        first.moved._pulse()
