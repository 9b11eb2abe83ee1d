"""Live views of server-side state."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Generator
from typing import Any

from .._core.engine import Engine, EngineRef
from .._core.log import log
from .._core.pickling import ProcessLocal
from .._core.supervisor import supervise
from .._core.timing import Interrupted, Signal, backoff, now, wait_any
from .._core.transport import Request, max_silence
from .._core.wire import Json
from ..errors import BatonError, Closed


class View[T](ProcessLocal):
    """A value that follows the cluster. Start it with `await` or `async with`, which wait for the first value.

    `async for` yields the current value and then each change, skipping those that the consumer was too slow for. During
    an outage the view keeps its last value. The iteration ends when the view or the client is closed.
    """

    _refusal = ("a view", "pass its current value, or pass the client and open a view in the other process")
    # The number of changes so far, and the value.
    _state: tuple[int, T] | None

    def __init__(self, engine: EngineRef, path: str, body: Json, decode: Callable[[Json], T]) -> None:
        self._engine = engine
        self._path = path
        self._body = body
        self._decode = decode
        self._state = None
        self._name = "view of {} {!r}".format(*next(iter(body.items())))
        # The engine that runs the stream. A forked child has another.
        self._follower: Engine | None = None
        # Fires at the first value or failure in this process.
        self._settled = Signal()
        # A deadline, because a blocked event loop cannot notice that the stream has broken.
        self._current_until = -math.inf
        # Whether an outage has been logged.
        self._down = False
        self._error: Exception | None = None
        self._changed = Signal()
        self._closed = Signal()

    @property
    def current(self) -> T:
        """The latest value."""
        if self._state is None:
            raise RuntimeError("the view has no value yet: start it with await or async with")
        self._resume()
        return self._state[1]

    @property
    def is_current(self) -> bool:
        """Whether `current` follows the cluster. False while the stream is down, and after the view has ended."""
        self._resume()
        return self._follower is self._engine() and now() < self._current_until and not self._has_ended()

    async def close(self) -> None:
        """Stops following. Idempotent."""
        self._closed._set()

    def __await__(self) -> Generator[Any, None, View[T]]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> View[T]:
        if self._follower is None:
            self._start()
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
        await self._reload()
        while not self._has_ended():
            if self._state and self._state[0] > seen:
                return self._state
            await wait_any(math.inf, self._changed, self._closed, self._engine().closed)
        return None

    def _start(self) -> None:
        engine = self._engine()
        engine.ensure_open()
        self._follower, self._settled, self._current_until = engine, Signal(), -math.inf
        engine.spawn(supervise(self._name, self._follow))

    def _resume(self) -> None:
        """Starts again in a forked child, once that runs an event loop."""
        if self._follower not in (None, self._engine()) and not self._has_ended() and asyncio._get_running_loop():
            # The subscribers belong to the parent's event loop.
            self._changed, self._closed = Signal(), Signal()
            self._start()

    async def _reload(self) -> None:
        """In a forked child, waits until the inherited value has been replaced, or the first attempt has failed."""
        self._resume()
        await wait_any(math.inf, self._settled, self._closed, self._engine().closed)

    def _has_ended(self) -> bool:
        return self._closed.is_set() or self._engine().closed.is_set()

    async def _follow(self) -> None:
        failures = 0
        while not self._has_ended():
            request = Request(
                self._path, self._body, until=(self._closed,), on_message=self._apply, on_break=self._on_break
            )
            try:
                await self._engine().send(request)
            except Interrupted, Closed:
                return
            except BaseException as error:
                self._on_break(str(error) or type(error).__name__)
                if self._state is None and isinstance(error, Exception):
                    self._error = error
                    self._closed._set()
                    return
                if not isinstance(error, BatonError):
                    raise
                await wait_any(now() + 10 * backoff(failures), self._closed)
                failures += 1

    def _on_break(self, cause: str) -> None:
        self._current_until = -math.inf
        self._settled._set()
        if self._state and not self._down and not self._has_ended():
            self._down = True
            log.warning("%s is not current: %s", self._name, cause)

    def _apply(self, message: Json) -> bool:
        # Every stream starts with a linearizable snapshot, so a lower revision means a reset or restore, not a lag.
        value = self._decode(message)
        changed = self._state is None or value != self._state[1]
        if changed:
            self._state = (self._state[0] + 1 if self._state else 1), value
        if self._down:
            self._down = False
            log.warning("%s is current again", self._name)
        self._current_until = now() + max_silence()
        self._settled._set()
        if changed:
            self._changed._pulse()
        return False
