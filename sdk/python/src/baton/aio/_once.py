"""Run-once tasks."""

import base64
import contextlib
import math
from collections.abc import Awaitable, Callable

from .._core import wire
from .._core.claimant import Claimant
from .._core.engine import EngineRef
from .._core.timing import ALLOWANCE, Interrupted, now, race
from ..errors import Compacted, Denied, Invalid
from ..records import Content
from . import _push
from ._locks import Hold, Lock
from ._watch import Watch


class Once:
    """A task that completes once across all processes."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        if not isinstance(name, str) or not name or "/" in name:
            raise Invalid(f'task name {name!r} must be a non-empty string without "/"')
        self._engine = engine
        self._name = name
        self._prefix = f"baton.recipes/once/{name}/"
        self._result_key = wire.to_bytes("name", f"{self._prefix}result")

    async def run(self, task: Callable[[Hold], Awaitable[Content | None]], timeout: float | None = None) -> bytes:
        """Returns the task's result, and calls `task` under the task's lock unless a result is stored.

        The result is encoded like a job's output, and is empty for None. If `task` raises or loses its hold, the next
        waiter starts over. Raises `Busy` if the wait exceeds the timeout.
        """
        lock = self._lock(timeout)
        result, began = await self._read(timeout)
        if result is not None:
            return result
        async with lock as hold:
            result = await self._result_since(began, hold)
            return await self._complete(hold, await task(hold)) if result is None else result

    async def get(self) -> bytes | None:
        """Returns the stored result, or None if the task has not completed."""
        return (await self._read())[0]

    async def forget(self) -> bool:
        """Deletes the result, so that the task can run again. Returns whether there was one."""
        return bool((await self._engine().write("/v1/once/forget", {"once": self._name})).get("forgotten"))

    def _lock(self, timeout: float | None) -> Lock:
        return Lock(Claimant(self._engine, {"lock": f"{self._prefix}line"}, timeout, began=now()))

    async def _read(self, timeout: float | None = None) -> tuple[bytes | None, int]:
        """Returns the result and the revision of the read, which `/v1/once/get` does not report."""
        engine, path, body = self._engine(), "/v3/kv/range", {"key": wire.encode("name", self._result_key)}
        read = engine.read_by(now() + timeout + ALLOWANCE, path, body) if timeout else engine.read(path, body)
        try:
            found = await read
        except Denied as error:
            # Unlike etcd's API, this call names the task and the remedy.
            if error.reason == "PERMISSION_DENIED":
                await engine.read("/v1/once/get", {"once": self._name})
            raise
        result = base64.b64decode(found["kvs"][0].get("value", "")) if found.get("kvs") else None
        return result, int(found["header"]["revision"])

    async def _result_since(self, began: int, hold: Hold) -> bytes | None:
        """Returns a result that was stored after revision `began`, even if it has been forgotten since."""
        result = await self.get()
        # Without the history, the current state decides.
        with contextlib.suppress(Compacted, Interrupted):
            if result is None:
                result = await race(self._replay(began, hold), math.inf, hold.lost)
        hold.check()
        return result

    async def _replay(self, began: int, hold: Hold) -> bytes | None:
        # This write to the holder's key marks the end of the history to search.
        await hold.proclaim("running")
        async with Watch(self._engine, wire.prefix_range(self._prefix), began + 1) as events:
            async for event in events:
                if event.type == "PUT" and event.key == self._result_key:
                    return event.value
                if event.key == hold.key and event.revision > hold.token:
                    break
        return None

    async def _complete(self, hold: Hold, returned: Content | None) -> bytes:
        try:
            result = b"" if returned is None else _push.serialize("result", returned)
        except Invalid as error:
            # The task has succeeded, so it must not run again.
            await self._complete(hold, None)
            raise Invalid(f"task {self._name!r} has completed with an empty result: {error}") from None
        body = {"once": self._name, "data": wire.encode("result", result)}
        await hold._surrender("/v1/once/complete", body, hold._ticket.owner)
        return result
