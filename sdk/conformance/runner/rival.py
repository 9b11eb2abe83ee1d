"""A competitor for a lock or leadership, played by the runner itself."""

import asyncio
import contextlib
from collections.abc import Callable

from .api import Api, Json, Refused
from .history import Span
from .waiting import Changes, now

#: Longer than any scenario, so a rival never renews.
_TTL_MS = 1_800_000


def resource(name: str) -> Json:
    """Returns the request field that selects a recipe, whose kind is the first part of its name."""
    return {name.partition(".")[0]: name}


class Rival:
    """One hold in a session of its own."""

    def __init__(self, api: Api, name: str, spans: list[Span], log: Callable[[str], None]) -> None:
        self.token = 0
        self.span: Span | None = None
        self._api = api
        self._name = name
        self._spans = spans
        self._log = log
        self._session: Json = {}
        self._requested = now()
        self._changes = Changes()

    async def join(self, *, try_at: int | None = None) -> bool:
        """Joins the wait queue. With `try_at`, tries at that member instead, and returns whether the lock was free."""
        opened = await self._api.call("/v1/session/open", {"ttl_ms": _TTL_MS, "label": "rival"})
        self._session = {"session": opened["session"]}
        try:
            await self._acquire(try_at)
        except Refused as error:
            if error.reason != "BUSY":
                raise
            return False
        return True

    async def _acquire(self, try_at: int | None = None) -> None:
        request = {**self._session, **resource(self._name), "id": 1, "value": "rival", "no_wait": try_at is not None}
        self._update(await self._api.call("/v1/session/acquire", request, member=try_at))

    def _update(self, status: Json) -> None:
        self.token = int(status["fencing_token"])
        if status["state"] == "HELD" and not self.span:
            self.span = Span(self._name, "the rival", self.token, self._requested, now())
            self._spans.append(self.span)
            self._log(f"{self.span} has {self._name}")
            self._changes.notify()

    async def follow(self) -> None:
        """Watches the session until the hold is granted."""
        while not self.span:
            async with contextlib.aclosing(self._api.stream("/v1/session/watch", self._session)) as messages:
                async for message in messages:
                    for status in message.get("holds", []):
                        self._update(status)
                    if self.span:
                        return
            await asyncio.sleep(0.1)
            # Finds a working member and a valid token for the next stream.
            await self._acquire()

    async def granted(self) -> Span:
        await self._changes.wait(f"the rival to get {self._name}", lambda: self.span)
        assert self.span
        return self.span

    async def release(self) -> None:
        """Releases a hold that has been granted."""
        span = await self.granted()
        span.confirm(now())
        self._log(f"{span} releases {self._name}")
        await self._api.call("/v1/session/close", self._session)
