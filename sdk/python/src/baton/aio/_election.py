"""Leader election."""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable

from .._core.claimant import Claimant
from .._core.engine import EngineRef
from .._core.wire import Json
from ..errors import Invalid
from ..records import Leader, LockStatus
from ._campaign import Campaign
from ._candidate import Candidate, TermListener, read_leader, to_leader
from ._locks import Hold, Lock
from ._view import View


class Election:
    """An election, in which candidates lead in order of priority, and then in FIFO order."""

    def __init__(self, engine: EngineRef, name: str) -> None:
        self._engine = engine
        self._name = name

    def campaign(
        self,
        value: str = "",
        *,
        timeout: float | None = None,
        priority: int | None = None,
        max_hold: float | None = None,
        background_release: bool = False,
    ) -> Lock:
        """Returns a lock that stands for one term as the leader. Releasing it resigns.

        `priority` ranges from 0 (elected first) to 65535. Candidates without one are elected before all others.
        `max_hold` limits the term. It and `background_release` are as for `Client.lock`.
        """
        body: Json = {"election": self._name, "value": value}
        if priority is not None:
            if not isinstance(priority, int) or not 0 <= priority <= 65535:
                raise Invalid(f"invalid priority {priority!r}: expected an integer from 0 to 65535")
            body["priority"] = priority
        return Lock(Claimant(self._engine, body, timeout, max_hold=max_hold, background_release=background_release))

    async def run[T](
        self,
        lead: Callable[[Hold], Awaitable[T]],
        value: str = "",
        *,
        priority: int | None = None,
        max_hold: float | None = None,
    ) -> T | None:
        """Calls `lead` as the leader. A loss cancels `lead`, and the next campaign starts once it has ended.

        Resigns and returns the result when `lead` returns without a loss. Returns None when the client is closed.
        With `session_grace`, if `lead` ends during a suspension or raises an outage error, confirms the hold and calls
        `lead` again with the same token. An exception after the loss signal is logged, and does not propagate.
        Each call gets its own hold, whose `lost` fires when the call ends.
        """
        engine, task = self._engine(), asyncio.current_task()
        campaign = Campaign(self.campaign(value, priority=priority, max_hold=max_hold)._claimant, engine.stopping)
        result = await campaign.lead(functools.partial(campaign.call_in_block, lead), task)
        await engine.finish_close(task)
        return result

    def candidate(
        self,
        value: str = "",
        *,
        priority: int | None = None,
        max_hold: float | None = None,
        on_change: Callable[[bool], object] | None = None,
        on_term: Callable[[bool, Hold], object] | None = None,
    ) -> Candidate:
        """Returns a background candidate. `on_change` is a plain function that gets each change of `is_leader`.

        Pass `on_term` instead to also get the term's hold. The candidate releases a term only after the call with False
        has returned. An exception of the call with True ends the term.
        """
        claimant = self.campaign(value, priority=priority, max_hold=max_hold)._claimant
        return Candidate(claimant, _term_listener(on_change, on_term))

    async def status(self) -> LockStatus:
        """Returns the leader as the holder, and the other candidates in order of succession."""
        return await self.campaign().status()

    async def ask_to_release(self, reason: str = "") -> int:
        """Fires `release_requested` for the leader. Returns 1, or 0 if there is no leader."""
        return await self.campaign().ask_to_release(reason)

    async def leader(self) -> Leader | None:
        """Returns the current leader, if there is one."""
        return to_leader(await read_leader(self._engine(), self._name))

    def observe(self) -> View[Leader | None]:
        """Follows the leader. The view goes back to an earlier term only after a cluster reset or restore."""
        body = {"election": self._name}
        return View(self._engine, "/v1/election/observe", body, lambda message: to_leader(message.get("leader")))


def _term_listener(on_change: Callable[[bool], object] | None, on_term: TermListener | None) -> TermListener | None:
    if on_change is None:
        return check_listener("on_term", on_term)
    check_listener("on_change", on_change)
    if on_term is not None:
        raise Invalid("a candidate has one listener: pass either on_change or on_term")
    return lambda is_leader, _: on_change(is_leader)


def check_listener[T](name: str, listener: T) -> T:
    if listener is not None and (not callable(listener) or inspect.iscoroutinefunction(listener)):
        raise Invalid(f"invalid {name} {listener!r}: expected a plain function")
    return listener
