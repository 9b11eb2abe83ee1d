"""The runner's clock, its verdict type, and waiting for conditions."""

import asyncio
import time
from collections.abc import Awaitable, Callable

#: Seconds after which an event that should come promptly counts as never coming. Generous, for loaded machines.
PATIENCE = 60.0

#: The only clock that evidence is based on.
now = time.monotonic


class Failure(Exception):
    """A scenario's expectation was not met."""


def expect(condition: object, problem: str) -> None:
    """Fails with `problem` unless `condition` is true."""
    if not condition:
        raise Failure(problem)


async def until(what: str, condition: Callable[[], Awaitable[object]]) -> None:
    """Polls until `condition` is true."""
    deadline = now() + PATIENCE
    pause = 0.02
    while not await condition():
        expect(now() < deadline, f"waited {PATIENCE:.0f} s for {what}")
        await asyncio.sleep(pause)
        pause = min(2 * pause, 0.25)


class Changes:
    """Wakes the tasks that wait for a condition on some shared state."""

    def __init__(self) -> None:
        self._event = asyncio.Event()

    def notify(self) -> None:
        self._event.set()
        self._event = asyncio.Event()

    async def wait(self, what: str, condition: Callable[[], object]) -> None:
        try:
            async with asyncio.timeout(PATIENCE):
                while not condition():
                    await self._event.wait()
        except TimeoutError:
            raise Failure(f"waited {PATIENCE:.0f} s for {what}") from None
