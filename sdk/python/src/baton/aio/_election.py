"""Leader election."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from .._core.claimant import Claimant, Ticket
from .._core.engine import EngineRef
from .._core.log import log
from .._core.timing import backoff, now, wait_any
from .._core.wire import Json
from ..errors import BatonError, Closed, Lost, OutcomeUnknown, Unavailable
from ..records import Leader
from ._locks import Block, Hold, Lock
from ._view import View

T = TypeVar("T")


class Election:
    """An election, in which candidates lead in FIFO order."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._name = name

    def campaign(self, value: str = "", *, timeout: float | None = None) -> Lock:
        """Returns a lock that stands for one term as the leader. Releasing it resigns."""
        return Lock(Claimant(self._engine, {"election": self._name, "value": value}, timeout))

    async def run(self, lead: Callable[[Hold], Awaitable[T]], value: str = "") -> T | None:
        """Calls `lead` as the leader. A loss cancels `lead`, and the next campaign starts once it has ended.

        Resigns and returns the result when `lead` returns without a loss. Returns None when the client is closed.
        """
        claimant = self.campaign(value)._claimant
        while hold := await win(claimant, Ticket.for_candidate(asyncio.current_task())):
            block = Block(hold)
            try:
                try:
                    result = await lead(hold)
                except BaseException as raised:
                    await block.leave(raised)
                    raise
                await block.leave(None)
                return result
            except BatonError as error:
                if not await recover(claimant, hold._ticket, error):
                    raise
        await self._engine().finish_close(asyncio.current_task())
        return None

    async def leader(self) -> Leader | None:
        """Returns the current leader, if there is one."""
        line = await self._engine().read("/v1/line", {"election": self._name})
        return _leader(next((place for place in line.get("places", ()) if place.get("holds")), None))

    def observe(self) -> View[Leader | None]:
        """Follows the leader. The view goes back to an earlier term only after a cluster reset or restore."""
        body = {"election": self._name}
        return View(self._engine, "/v1/election/observe", body, lambda message: _leader(message.get("leader")))


async def win(claimant: Claimant, ticket: Ticket) -> Hold | None:
    """Campaigns through any outage. Returns None once the client is closing."""
    stopping = claimant.engine().stopping
    failures = 0
    while not stopping.is_set():
        try:
            return Hold(claimant, ticket, await claimant.take(ticket, None))
        except Closed:
            break
        except (Lost, Unavailable) as error:
            ticket.enclosure().check()
            log.warning("campaigning again in %s: %s", claimant, error)
            await wait_any(now() + backoff(failures), stopping)
            failures += 1
    return None


async def recover(claimant: Claimant, ticket: Ticket, error: BatonError) -> bool:
    """Ends a term whose callback has failed. Returns whether the candidate campaigns again."""
    lost = await claimant.give_back(ticket) or (ticket.entry and ticket.entry.error())
    if not isinstance(error, (Unavailable, OutcomeUnknown)):
        return bool(lost) and isinstance(error, Lost)
    log.warning("campaigning again in %s: %s", claimant, error)
    # The callback may fail again at once, for example on a call to another cluster.
    await claimant.engine().stopping.wait(backoff(3))
    return True


def _leader(place: Json | None) -> Leader | None:
    if not place:
        return None
    return Leader(int(place.get("fencing_token", 0)), place.get("value", ""), place.get("label", ""))
