"""Leader election."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import math
from collections.abc import Awaitable, Callable, Generator
from typing import Any

from .._core import wire
from .._core.claimant import Claimant, Ticket
from .._core.engine import Engine, EngineRef
from .._core.hold import Enclosure, Entry
from .._core.log import log
from .._core.pickling import ProcessLocal
from .._core.supervisor import supervise
from .._core.timing import ALLOWANCE, Interrupted, Signal, backoff, now, race, wait_any
from .._core.wire import Json
from .._core.work import current_enclosure
from ..errors import BatonError, Busy, Closed, Invalid, Lost, OutcomeUnknown, Unavailable
from ..records import Leader, LockStatus
from ._block import Block
from ._locks import Hold, Lock
from ._view import View

# Gives 200 to 400 ms. A callback may fail again at once, such as on a call to another cluster.
_RERUN_BACKOFF = 3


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
        """
        claimant = self.campaign(value, priority=priority, max_hold=max_hold)._claimant
        while hold := await win(claimant, Ticket.for_candidate(asyncio.current_task())):
            block = Block(claimant, hold._ticket)
            try:
                try:
                    result = await _lead_through_outages(lead, hold)
                except BaseException as raised:
                    await block.leave(raised)
                    raise
                await block.leave(None)
                return result
            except Exception as error:
                # The callback may have turned another task's cancellation into its own exception.
                is_cancelled = not isinstance(error, BatonError) and block.has_other_cancellation()
                if is_cancelled or not await recover(claimant, hold._ticket, error):
                    raise
        await self._engine().finish_close(asyncio.current_task())
        return None

    def candidate(
        self,
        value: str = "",
        *,
        priority: int | None = None,
        max_hold: float | None = None,
        on_change: Callable[[bool], object] | None = None,
    ) -> Candidate:
        """Returns a background candidate. `on_change` is a plain function that gets each change of `is_leader`.

        The candidate releases a term only after `on_change(False)` has returned.
        """
        return Candidate(self.campaign(value, priority=priority, max_hold=max_hold)._claimant, on_change)

    async def status(self) -> LockStatus:
        """Returns the leader as the holder, and the other candidates in order of succession."""
        return await self.campaign().status()

    async def ask_to_release(self, reason: str = "") -> int:
        """Fires `release_requested` for the leader. Returns 1, or 0 if there is no leader."""
        return await self.campaign().ask_to_release(reason)

    async def leader(self) -> Leader | None:
        """Returns the current leader, if there is one."""
        line = await self._engine().read("/v1/line", {"election": self._name})
        return _leader(next((place for place in line.get("places", ()) if place.get("holds")), None))

    def observe(self) -> View[Leader | None]:
        """Follows the leader. The view goes back to an earlier term only after a cluster reset or restore."""
        body = {"election": self._name}
        return View(self._engine, "/v1/election/observe", body, lambda message: _leader(message.get("leader")))


class Candidate(ProcessLocal):
    """A campaign that continues after each term until it is closed. Start it with `await` or `async with`."""

    _refusal = ("a candidate", "pass the election, and campaign in the other process")

    def __init__(self, claimant: Claimant, on_change: Callable[[bool], object] | None) -> None:
        self._claimant = claimant
        self._on_change = check_listener("on_change", on_change)
        # The engine that runs the campaign. A forked child has another.
        self._engine: Engine | None = None
        self._term: Hold | None = None
        # The entry of the current or last term, which may be suspended.
        self._latest: Entry | None = None
        self._error: BatonError | None = None
        self._elected = Signal()
        self._stopping = Signal()
        self._finished = Signal()
        self._resigning = Signal()
        self._term_released = Signal()
        # Fires when the latest call of the listener no longer delays a release.
        self._notified = Signal()
        # The threaded client sets these, to call the listener on its callback thread.
        self._pool: object = None
        self._dispatch: Callable[[Callable[[], None], Signal], None] = _call_inline

    @property
    def leadership(self) -> Hold | None:
        """The current term, or None while the candidate does not lead."""
        if (term := self._term) and not self._resigning.is_set() and not self._stopping.is_set():
            with contextlib.suppress(Lost):
                term.check()
                return term
        return None

    @property
    def is_leader(self) -> bool:
        """Whether the candidate leads. Reads the clock and does no IO."""
        return self.leadership is not None

    async def wait_for_leadership(self, timeout: float | None = None) -> Hold:
        """Returns the current or next term. Raises `Busy` after the timeout, or the error that ended the campaign."""
        deadline = math.inf if timeout is None else now() + wire.seconds("timeout", timeout)
        await self
        while not (term := self.leadership):
            if self._finished.is_set() or self._engine is not self._claimant.engine():
                raise self._error or Closed("the candidate is closed, or belongs to the parent of this forked process")
            # A refused handover restores a term without an election, so `_elected` alone is not enough.
            wake = min(deadline, now() + backoff(0)) if self._term else deadline
            if not await wait_any(wake, self._elected, self._finished) and now() >= deadline:
                # Only the cluster can tell a wait behind another leader from an outage.
                await self._claimant.engine().read_by(
                    deadline + ALLOWANCE, "/v1/line", {"election": self._claimant.name}
                )
                if term := self.leadership:
                    break
                raise Busy(f"{self._claimant} is busy after {timeout:g} s")
        return term

    async def resign(self) -> None:
        """Ends the current or suspended term, if any. The candidate then campaigns again."""
        await self._resign(wait=True)

    async def close(self) -> None:
        """Resigns and stops campaigning. Idempotent."""
        await self._close(wait=True)

    async def _resign(self, *, wait: bool) -> None:
        if (
            self._term or (self._latest and self._latest.phase() == "suspended")
        ) and self._engine is self._claimant.engine():
            self._resigning._set()
            if wait:
                await wait_any(math.inf, self._term_released, self._finished)

    async def _close(self, *, wait: bool) -> None:
        if self._engine is self._claimant.engine():
            self._stopping._set()
            if wait:
                await self._finished.wait()

    def __await__(self) -> Generator[Any, None, Candidate]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Candidate:
        if self._engine is None:
            engine = self._claimant.engine()
            engine.ensure_open()
            self._engine = engine
            engine.spawn(self._run(current_enclosure())).add_done_callback(lambda _: self._finished._set())
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.close()

    async def _run(self, enclosure: Enclosure) -> None:
        # The enclosing block can end before the next campaign would notice its loss.
        enclosure.watch(self._fail)
        campaign = functools.partial(self._campaign, contextvars.copy_context())
        try:
            await race(supervise(f"the candidate in {self._claimant}", campaign), math.inf, self._stopping)
        except Interrupted:
            pass
        except BatonError as error:
            self._fail(error)
        finally:
            enclosure.unwatch()

    def _fail(self, error: BatonError) -> None:
        if not self._error:
            self._error = error
            log.warning("the candidate in %s has stopped: %s", self._claimant, error)
        self._stopping._set()

    async def _campaign(self, context: contextvars.Context) -> None:
        closed = self._claimant.engine().closed
        # The session's tasks inherit the ticket with the context, and must not keep the candidate alive.
        while term := await win(self._claimant, Ticket.for_candidate(object())):
            term._ticket.pool, self._latest = self._pool, term._entry
            self._resigning, self._term_released = Signal(), Signal()
            try:
                await self._serve(term, context)
            finally:
                if self._term:
                    self._change(None, context)
                if not self._notified.is_set():
                    await wait_any(math.inf, self._notified, closed)
                # If the listener outlasts the client's close timeout, the term is left to expire.
                if self._notified.is_set():
                    await self._claimant.give_back(
                        term._ticket, asyncio.CancelledError() if self._stopping.is_set() else None
                    )
                self._term_released._set()

    async def _serve(self, term: Hold | None, context: contextvars.Context) -> None:
        """Announces the terms of one hold, which has a new one after each suspension that it outlasts."""
        while term and not self._resigning.is_set():
            self._change(term, context)
            self._elected._pulse()
            await wait_any(math.inf, term.lost, term._entry.released, self._resigning)
            self._change(None, context)
            if (loss := term._entry.loss()) and loss.code in ("RENEWAL_FAILED", "SUSPENDED", "TIME_LIMIT"):
                # The server may still count the term as held, and the leader's work needs time to stop.
                await term._entry.released.wait(term._entry.session.stop_margin)
            await self._notified.wait()
            if term._entry.phase() != "suspended":
                return
            with contextlib.suppress(Interrupted):
                term = await race(next_term(term), math.inf, self._resigning)

    def _change(self, term: Hold | None, context: contextvars.Context) -> None:
        def notify() -> None:
            try:
                if self._on_change:
                    self._on_change(term is not None)
            except Exception:
                log.exception("the listener of the candidate in %s failed", self._claimant)

        self._term, self._notified = term, Signal()
        # The creator's context, so that the listener's tasks are not nested in the term.
        context.run(self._dispatch, notify, self._notified)


def _call_inline(call: Callable[[], None], done: Signal) -> None:
    done._set()
    call()


def check_listener[T](name: str, listener: T) -> T:
    if listener is not None and (not callable(listener) or inspect.iscoroutinefunction(listener)):
        raise Invalid(f"invalid {name} {listener!r}: expected a plain function")
    return listener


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


async def next_term(term: Hold, raised: BaseException | None = None) -> Hold | None:
    """Confirms a term that an outage has interrupted, or returns None. `raised` has ended its callback.

    The result is a new object, so that `term.lost` stays fired.
    """
    phase = term._entry.phase()
    is_in_doubt = phase == "held" and term._entry.session.grace and _is_outage(raised)
    if not (is_in_doubt or phase == "suspended"):
        return None
    _log_failure(term._claimant, "confirming the term", raised)
    resumed = Hold(term._claimant, term._ticket, term._entry)
    try:
        await resumed._resume_in(asyncio.current_task(), backoff(_RERUN_BACKOFF) if is_in_doubt else 0)
    except Lost:
        return None
    return resumed


async def _lead_through_outages[T](lead: Callable[[Hold], Awaitable[T]], term: Hold) -> T:
    while True:
        try:
            result = await lead(term)
        except (asyncio.CancelledError, Exception) as raised:
            if not (resumed := await next_term(term, raised)):
                raise
        else:
            if not (resumed := await next_term(term)):
                return result
        term = resumed


async def recover(claimant: Claimant, ticket: Ticket, error: Exception) -> bool:
    """Ends a term whose callback has failed. Returns whether the candidate campaigns again."""
    await claimant.give_back(ticket, error)
    if not ticket.entry or not ((lost := ticket.entry.error()) or _is_outage(error)):
        return False
    _log_failure(claimant, "campaigning again", error)
    if not lost:
        await claimant.engine().stopping.wait(backoff(_RERUN_BACKOFF))
    return True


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


def _log_failure(claimant: Claimant, reaction: str, raised: BaseException | None) -> None:
    if isinstance(raised, Exception) and not isinstance(raised, Lost):
        trace = None if isinstance(raised, BatonError) else raised
        log.warning("%s in %s: %s", reaction, claimant, raised, exc_info=trace)


def _leader(place: Json | None) -> Leader | None:
    if not place:
        return None
    return Leader(int(place.get("fencing_token", 0)), place.get("value", ""), place.get("label", ""))
