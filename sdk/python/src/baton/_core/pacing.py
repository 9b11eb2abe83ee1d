"""Pauses between job handlers that block the event loop."""

import asyncio
import math
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from typing import Any, cast

from .timing import Signal, now, wait_any
from .transport import Transport

# The loop counts as blocked once handlers have used this much of one turn. A call takes up to 20 turns.
_TURN_BUDGET = 0.05
_PAUSE_MAX = 1.0
_PAUSE_POLL = 0.001
# How long a blocked turn or a slow step affects the workers' claims.
_MEMORY = 2.0
# The jobs of one claim should be able to start within this time.
_BATCH_TIME = 0.5


class Pacer:
    """Lets renewals and outcomes complete after a blocked turn, before any handler starts or resumes."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        # Pulses when handlers have blocked a turn.
        self.blocked = Signal()
        # Time that handlers have used in this turn.
        self._used = 0.0
        self._blocked_at = -math.inf
        # The longest recent step of a handler, and when it ended.
        self._longest = 0.0
        self._longest_at = -math.inf
        self._pause: asyncio.Task[None] | None = None

    def is_congested(self) -> bool:
        return now() < self._blocked_at + _MEMORY

    def limit_claims(self, most: int) -> int:
        """Returns how many of `most` jobs could start soon, if they were as slow as the recent ones."""
        if now() >= self._longest_at + _MEMORY or most * self._longest <= _BATCH_TIME:
            return most
        return max(int(_BATCH_TIME / self._longest), 1)

    async def run[T](self, handler: Callable[[], Coroutine[Any, Any, T]]) -> T:
        return await cast(Awaitable[T], self._step_through(handler()))

    @types.coroutine
    def _step_through[T](self, handler: Coroutine[Any, Any, T]) -> Generator[Any, None, T]:
        """Acts like `await handler`, but times each step and holds the next one back during a pause."""
        thrown: BaseException | None = None
        while True:
            try:
                while self._pause and not self._pause.done():
                    yield from wait_any(math.inf, self._pause).__await__()
            except BaseException as error:
                thrown = error
            began = now()
            try:
                awaited = handler.throw(thrown) if thrown else handler.send(None)
            except StopIteration as stop:
                result: T = stop.value
                return result
            finally:
                if not isinstance(thrown, GeneratorExit):
                    self._charge(began, now())
                thrown = None
            try:
                yield awaited
            except BaseException as error:
                thrown = error

    def _charge(self, began: float, ended: float) -> None:
        seconds = ended - began
        if not self._used:
            asyncio.get_running_loop().call_soon(self._end_turn)
        self._used += seconds
        if seconds >= self._longest or ended >= self._longest_at + _MEMORY:
            self._longest, self._longest_at = seconds, ended
        if self._used >= _TURN_BUDGET:
            self._blocked_at = ended
            self.blocked._pulse()
            if not self._pause or self._pause.done():
                self._pause = asyncio.ensure_future(self._await_calls(min(self._used, _PAUSE_MAX)))

    def _end_turn(self) -> None:
        self._used = 0.0

    async def _await_calls(self, timeout: float) -> None:
        # A renewal that became due, or the outcome of the last handler, takes a few turns to become a call.
        for _ in range(4):
            await asyncio.sleep(0)
        deadline = now() + timeout
        while self._transport.has_short_calls() and now() < deadline:
            await wait_any(now() + _PAUSE_POLL)
