"""Live views of server-side state."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable, Generator
from typing import Any, Generic, TypeVar

from .._core.engine import EngineRef
from .._core.timing import Interrupted, Signal, backoff, now, wait_any
from .._core.transport import log
from .._core.wire import Json
from ..errors import BatonError, Closed

T = TypeVar("T")


class View(Generic[T]):
    """A value that follows the cluster. Start it with `await` or `async with`, which wait for the first value.

    `async for` yields the current value and then each change, skipping those that the consumer was too slow for. During
    an outage the view keeps its last value. The iteration ends when the view or the client is closed.
    """

    def __init__(self, engine: EngineRef, path: str, body: Json, decode: Callable[[Json], T]) -> None:
        self._engine = engine
        self._path = path
        self._body = body
        self._decode = decode
        # The number of changes so far, and the value.
        self._state: tuple[int, T] | None = None
        self._revision = 0
        self._started = False
        self._error: BatonError | None = None
        self._changed = Signal()
        self._closed = Signal()

    @property
    def current(self) -> T:
        """The latest value."""
        if self._state is None:
            raise RuntimeError("the view has no value yet: start it with await or async with")
        return self._state[1]

    async def close(self) -> None:
        """Stops following. Idempotent."""
        self._closed._set()

    def __await__(self) -> Generator[Any, None, View[T]]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> View[T]:
        if not self._started:
            self._engine().ensure_open()
            self._started = True
            self._engine().spawn(self._follow())
        try:
            if await self._after(0) is None and self._state is None:
                raise self._error or Closed("the view was closed before its first value")
        except BaseException:
            self._closed._set()
            raise
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.close()

    async def __aiter__(self) -> AsyncIterator[T]:
        await self
        seen = 0
        while state := await self._after(seen):
            seen, value = state
            yield value

    async def _after(self, seen: int) -> tuple[int, T] | None:
        """Waits for a state that is newer than `seen`. Returns None once the view is closed."""
        ends = self._closed, self._engine().closed
        while not any(end.is_set() for end in ends):
            if self._state and self._state[0] > seen:
                return self._state
            await wait_any(math.inf, self._changed, *ends)
        return None

    async def _follow(self) -> None:
        failures = 0
        while not self._closed.is_set():
            try:
                await self._engine().follow(self._path, self._body, self._apply, self._closed)
            except (Interrupted, Closed):
                return
            except BatonError as error:
                if self._state is None:
                    self._error = error
                    self._closed._set()
                    return
                log.warning("%s %s keeps its last value: %s", self._path, self._body, error)
                await wait_any(now() + 10 * backoff(failures), self._closed)
                failures += 1

    def _apply(self, message: Json) -> bool:
        # After a failover, the new member may lag behind the old one.
        revision = int(message.get("revision", 0))
        if revision >= self._revision:
            self._revision = revision
            value = self._decode(message)
            if self._state is None or value != self._state[1]:
                self._state = (self._state[0] + 1 if self._state else 1), value
                self._changed._pulse()
        return False
