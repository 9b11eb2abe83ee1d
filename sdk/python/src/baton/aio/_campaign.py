"""The loop that `Election.run` and background candidates share."""

import asyncio
import math
from collections.abc import Awaitable, Callable

from .._core.claimant import Claimant, Ticket
from .._core.log import log
from .._core.retries import Retries
from .._core.timing import Signal, backoff, now, wait_any
from ..errors import BatonError, Closed, Lost, OutcomeUnknown, Unavailable
from ._block import Block
from ._locks import Hold

# Gives 200 to 400 ms. A callback may fail again at once, such as on a call to another cluster.
_RERUN_BACKOFF = 3
# After these losses, the server may still count the term as held.
_LOCAL_LOSSES = ("RENEWAL_FAILED", "SUSPENDED", "TIME_LIMIT")


class Campaign:
    """Wins terms, and decides what follows each run of the leader's callback.

    The threaded client repeats `lead` with the same steps, to keep the callback in the caller's thread.
    """

    def __init__(self, claimant: Claimant, stop: Signal, *, is_background: bool = False) -> None:
        self._claimant = claimant
        self._stop = stop
        self._is_background = is_background
        self._is_cancelled = False
        # Whether the latest run ended with an error while its hold was neither lost nor told to stop.
        self._has_failed = False
        self.retries = Retries(f"the candidate in {claimant}")
        # Set while the cluster refuses a background campaign.
        self.refused = Signal()
        # Fires once the latest term has been released.
        self.released = Signal()
        claimant.on_queued = self._recover

    async def lead[T](self, callback: Callable[[Hold], Awaitable[T]], owner: object) -> T | None:
        """Returns the result of the last run, or None after `stop`."""
        while term := await self.win(ticket := Ticket(owner, block=True)):
            result: T | None = None
            error: Exception | None = None
            try:
                while term:
                    try:
                        result, error = await callback(term), None
                    except Exception as raised:
                        error = raised
                    term = await self.end_run(term, error)
            except BaseException as raised:
                await self._claimant.give_back(ticket, raised)
                raise
            if not await self.end_term(ticket, error):
                if error is not None:
                    raise error
                return result
        return None

    async def call_in_block[T](self, callback: Callable[[Hold], Awaitable[T]], term: Hold) -> T:
        """Calls an application's coroutine function, which a loss cancels."""
        block = Block(term._entry)
        try:
            return await callback(term)
        except asyncio.CancelledError as raised:
            if loss := block.leave(raised):
                raise loss from None
            raise
        finally:
            block.leave(None)
            # The callback may have swallowed another task's cancellation, or turned it into an error.
            self._is_cancelled = block.has_other_cancellation()

    async def win(self, ticket: Ticket) -> Hold | None:
        """Campaigns through any outage. Returns None after `stop`."""
        claimant, outages = self._claimant, 0
        ticket.stop = self._stop
        while not self._stop.is_set():
            try:
                entry = await claimant.take(ticket, None)
            except Closed:
                break
            except (Lost, Unavailable) as error:
                ticket.enclosure().check()
                log.warning("campaigning again in %s: %s", claimant, error)
                await self._stop.wait(backoff(outages))
                outages += 1
            except Exception as error:
                if not self._is_background:
                    raise
                self._log("campaigning again", error)
                self.retries.fail(error)
                self.refused._set()
                await self._stop.wait(self.retries.delay())
            else:
                self.released = Signal()
                return Hold(claimant, ticket, entry)
        return None

    async def end_run(self, term: Hold, error: Exception | None) -> Hold | None:
        """Ends the handle of a run. Returns that of another run if the term has outlasted an outage or handover."""
        entry, engine = term._entry, self._claimant.engine()
        if entry.handover:
            await entry.handover.wait()
        phase, loss = entry.phase(), entry.loss()
        self._has_failed = error is not None and not entry.error()
        entry.end_run()
        if self._is_cancelled:
            return None
        if self._has_failed and self._is_background and error is not None:
            self.retries.fail(error)
        was_refused = entry.handover and not entry.surrendered and error is None
        is_in_doubt = phase == "held" and (was_refused or (entry.session.grace > 0 and _is_outage(error)))
        due = now() + backoff(_RERUN_BACKOFF) if is_in_doubt else -math.inf
        if self._has_failed or (loss and loss.code in _LOCAL_LOSSES):
            # The work that the run has started needs time to stop.
            due = max(due, entry.signalled_at + entry.session.stop_margin)
        if now() < due:
            await wait_any(due, entry.released, engine.closed)
        if not (is_in_doubt or phase == "suspended"):
            return None
        self._log("confirming the term", error)
        await entry.await_listeners()
        if not await self._claimant.confirm(entry):
            return None
        entry.begin_run()
        self._recover()
        return Hold(self._claimant, term._ticket, entry)

    async def end_term(self, ticket: Ticket, error: Exception | None) -> bool:
        """Releases a term whose last run has ended with `error`. Returns whether to campaign again."""
        try:
            stopped = await self._claimant.give_back(ticket, error)
        finally:
            self.released._set()
        if self._is_cancelled:
            return False
        if ticket.tenure.loss() or (stopped and not self._has_failed):
            delay = 0.0
        elif error is None:
            return self._is_background
        elif _is_outage(error):
            delay = backoff(_RERUN_BACKOFF)
        elif self._is_background:
            delay = self.retries.delay()
        else:
            return False
        self._log("campaigning again", error)
        if delay:
            await self._stop.wait(delay)
        return True

    def _recover(self) -> None:
        self.retries.recover()
        self.refused._clear()

    def _log(self, reaction: str, error: Exception | None) -> None:
        if error is not None and not isinstance(error, Lost):
            trace = None if isinstance(error, BatonError) else error
            log.warning("%s in %s: %s", reaction, self._claimant, error, exc_info=trace)


def _unwrap(raised: BaseException | None) -> list[BaseException]:
    """Returns an exception with its explicit causes and the members of its groups."""
    found = [] if raised is None else [raised]
    for error in found:
        members = getattr(error, "exceptions", None)
        for inner in (error.__cause__, *(members if isinstance(members, tuple) else ())):
            if isinstance(inner, BaseException) and not any(inner is each for each in found):
                found.append(inner)
    return found


def _is_outage(raised: BaseException | None) -> bool:
    return any(
        isinstance(error, (Unavailable, OutcomeUnknown))
        or (isinstance(error, Lost) and error.code in ("SUSPENDED", "RENEWAL_FAILED"))
        for error in _unwrap(raised)
    )
