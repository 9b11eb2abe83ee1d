"""Barriers, latches, counters and rate limiters."""

import math
from collections.abc import Callable

from .._core import wire
from .._core.engine import EngineRef
from .._core.timing import Expired, Signal, now, race
from .._core.transport import Request, request_id
from .._core.wire import Json
from ..errors import Busy, Invalid, Unavailable

# Added to the server's estimate, so that a caller keeps its turn when others have queued in the meantime.
_RATE_WAIT_SLACK = 20.0
_MAX_WAIT = 3600.0


class Barrier:
    """A gate that blocks its waiters while it is closed. A new barrier is open."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._body = {"barrier": name}

    async def close(self) -> None:
        """Closes the barrier."""
        await self._engine().write("/v1/barrier/close", self._body)

    async def open(self) -> None:
        """Opens the barrier and unblocks its waiters."""
        await self._engine().write("/v1/barrier/open", self._body)

    async def wait(self, timeout: float | None = None) -> None:
        """Waits until the barrier is open. Raises `Busy` after the timeout."""
        await _wait(self._engine, "/v1/barrier/wait", self._body, lambda message: bool(message.get("open")), timeout)


class Latch:
    """A countdown latch, which opens once enough participants have arrived."""

    def __init__(self, engine: EngineRef, name: str, count: int) -> None:
        self._engine = engine
        self._body = {"latch": name, "count": wire.count("count", count)}

    async def arrive(self, who: str = "") -> int:
        """Records an arrival and returns how many are missing. Arrivals with the same `who` count once."""
        return int((await self._engine().write("/v1/latch/arrive", {**self._body, "who": who})).get("missing", 0))

    async def wait(self, timeout: float | None = None) -> None:
        """Waits until all participants have arrived. Raises `Busy` after the timeout."""
        await _wait(self._engine, "/v1/latch/wait", self._body, lambda message: not message.get("missing"), timeout)

    async def reset(self) -> None:
        """Deletes the count and all arrivals."""
        await self._engine().write("/v1/latch/reset", {"latch": self._body["latch"]})


class Counter:
    """A 64-bit counter that starts at 0."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._name = name

    async def add(self, amount: int = 1) -> int:
        """Adds atomically and returns the new value."""
        response = await self._engine().write("/v1/counter", {"counter": self._name, "add": str(amount)})
        return int(response.get("value", 0))

    async def get(self) -> int:
        """Returns the current value."""
        return int((await self._engine().read("/v1/counter", {"counter": self._name})).get("value", 0))


class RateLimiter:
    """A cluster-wide rate limit. All of its users should pass the same settings."""

    def __init__(self, engine: EngineRef, name: str, limit: int, period: float, burst: int | None) -> None:
        self._engine = engine
        self._body = {
            "limiter": name,
            "limit": wire.count("limit", limit),
            "period_ms": wire.millis("period", period, positive=True),
            "burst": 0 if burst is None else wire.count("burst", burst),
        }

    async def acquire(self, blocking: bool = True, timeout: float | None = None, *, permits: int = 1) -> bool:
        """Waits for permits. Returns False, and consumes none, if they cannot become valid within the timeout."""
        if not blocking and timeout is not None:
            raise Invalid(f"invalid timeout {timeout!r}: a non-blocking call cannot have a timeout")
        expiry = now() + (0 if not blocking else math.inf if timeout is None else wire.seconds("timeout", timeout))
        engine = self._engine()
        # The first call does not wait, so that it gets past a silent endpoint quickly.
        wait = 0.0
        while True:
            body = {**self._body, "permits": wire.count("permits", permits), "wait_ms": int(wait * 1000)}
            deadline = now() + wait + engine.config.command_timeout
            request = Request("/v1/rate/acquire", body, request_id(), write=True, deadline=deadline, wait=wait)
            response = await engine.send(request)
            if response.get("acquired"):
                return True
            needed, remaining = int(response.get("retry_after_ms", 0)) / 1000, expiry - now()
            if needed > remaining:
                return False
            if needed > _MAX_WAIT:
                await engine.closed.wait(needed - _MAX_WAIT)
            wait = max(min(min(needed, _MAX_WAIT) + _RATE_WAIT_SLACK, expiry - now()), 0)


async def _wait(
    engine: EngineRef, path: str, body: Json, is_open: Callable[[Json], bool], timeout: float | None
) -> None:
    expiry = math.inf if timeout is None else now() + wire.seconds("timeout", timeout)
    kind, name = next(iter(body.items()))
    # The first message is always awaited, so that even a zero timeout reports the actual state.
    if is_open(await engine().send(Request(path, body, on_message=lambda _: True))):
        return
    down = Signal()

    def on_message(message: Json) -> bool:
        down._clear()
        return is_open(message)

    request = Request(path, body, deadline=math.inf, on_message=on_message)
    request.on_break, request.on_retry = lambda _: down._set(), lambda _: down._set()
    try:
        await race(engine().send(request), expiry)
    except Expired:
        if down.is_set():
            raise Unavailable(f"cannot watch {kind} {name!r}: {engine().transport.describe_failures()}") from None
        raise Busy(f"{kind} {name!r} did not open within {timeout:g} s") from None
