"""The bookkeeping of a lock object: which thread or task has which hold."""

import asyncio
import contextlib
import math
import sys
from collections.abc import Callable, Iterator

from ..errors import Busy, Closed, Invalid, Lost
from ..hooks import Operation, Outcome
from . import wire
from .engine import Engine, EngineRef
from .hold import Entry
from .pickling import Shared
from .timing import ALLOWANCE, Interrupted, Signal
from .wire import Json
from .work import Work


class Ticket(Work):
    """One acquisition. The caller creates it first, so that it can undo the acquisition after an interrupt."""

    entry: Entry | None = None
    # Set for a candidate. Ends the wait, or tells the leader's work to stop.
    stop: Signal | None = None

    def parents(self) -> Iterator[Entry]:
        """Yields the holds that cannot be released while this acquisition waits, innermost first."""
        for work in reversed(self.outer if self.block else ()):
            if isinstance(work, Ticket) and work.owner == self.owner and work.is_open and work.entry:
                yield work.entry

    def dismiss(self) -> None:
        # A stop can be the result of an enclosing hold's loss.
        self.tenure.signal_loss()
        self.tenure.dismiss(Lost("the candidate or its client is closing", "RELEASED"))


class Claimant(Shared):
    """Acquires and releases one resource for any number of threads or tasks."""

    # Called whenever the cluster has accepted a request.
    on_queued: Callable[[], object] | None = None

    def __init__(
        self,
        engine: EngineRef,
        body: Json,
        timeout: float | None,
        *,
        reentrant: bool = False,
        max_hold: float | None = None,
        background_release: bool = False,
        began: float | None = None,
    ) -> None:
        """`began` is the start of the timeout, if that precedes the acquisition."""
        self.engine = engine
        self.body = body
        self.kind, self.name = next(iter(body.items()))
        self.timeout = None if timeout is None else wire.seconds("timeout", timeout)
        self._max_hold = None if max_hold is None else wire.seconds("max_hold", max_hold, positive=True)
        self._reentrant = reentrant
        self._background_release = background_release
        self._began = began
        self._tickets: dict[Ticket, Entry] = {}
        # The same tickets, by owner. Thousands of tasks may share a semaphore.
        self._owned: dict[object, dict[Ticket, Entry]] = {}

    def __str__(self) -> str:
        return f"{self.kind} {self.name!r}"

    def __getstate__(self) -> dict[str, object]:
        # A lost hold keeps its ticket until it is released.
        return {**vars(self), "_tickets": {}, "_owned": {}}

    def timeout_for(self, blocking: bool, timeout: float | None) -> float | None:
        """Interprets the arguments of `threading.Lock.acquire`."""
        if timeout is None or timeout == -1:
            return self.timeout if blocking else 0
        if not blocking:
            raise Invalid(f"invalid timeout {timeout!r}: a non-blocking call cannot have a timeout")
        return wire.seconds("timeout", timeout)

    def locked(self) -> bool:
        return any(not entry.error() for entry in self._tickets.copy().values())

    def newest(self, owner: object) -> tuple[Ticket, Entry] | None:
        return next(reversed(self._owned.get(owner, {}).copy().items()), None)

    def pick(self, owner: object, *, block: bool) -> Ticket:
        """Chooses the acquisition that a release ends: the caller's newest, or else the oldest of another owner."""
        for tickets in reversed(self._owned.get(owner, {})), self._tickets if block or not self._reentrant else ():
            for ticket in tickets:
                if ticket.block == block:
                    return ticket
        raise RuntimeError(f"cannot release {self}: it was not acquired with acquire()")

    async def take(self, ticket: Ticket, timeout: float | None) -> Entry:
        engine = self.engine()
        own = self.newest(ticket.owner) if self._reentrant else None
        if own and not own[1].session.inherited and (own[1].evicted or not own[1].ended):
            entry = own[1]
            entry.check()
            ticket.enclosure().check()
        else:
            entry = await (self._observe if engine.observers.hooks else self._acquire)(engine, ticket, timeout)
        ticket.entry = self._tickets[ticket] = self._owned.setdefault(ticket.owner, {})[ticket] = entry
        ticket.client = self.engine
        engine.begin(ticket, str(self), entry)
        if ticket.stop:
            ticket.stop._subscribe(ticket.dismiss)
        return entry

    async def _acquire(self, engine: Engine, ticket: Ticket, timeout: float | None) -> Entry:
        parent = next(filter(engine.is_current, ticket.parents()), None)
        stop = ticket.stop or (engine.runs_over if engine.is_inside_run(ticket) else engine.stopping)
        began = self._began or ticket.requested
        entry = await engine.acquire(self.body, timeout, stop, parent, ticket.enclosure(), began, self.on_queued)
        if self._max_hold:
            entry.limit_hold(str(self), self._max_hold)
        return entry

    async def _observe(self, engine: Engine, ticket: Ticket, timeout: float | None) -> Entry:
        """Acquires, and reports the acquisition and the hold to the hooks."""
        end = engine.observers.start(Operation("acquire", self.kind, self.name))
        try:
            entry = await self._acquire(engine, ticket, timeout)
        except BaseException as error:
            end(_outcome(error), error)
            raise
        end("ok", None)
        self._observe_hold(engine, entry)
        return entry

    def _observe_hold(self, engine: Engine, entry: Entry) -> None:
        entry.completion = engine.observers.start(Operation("hold", self.kind, self.name, entry.token))
        # A lost hold may never be released.
        entry.forfeited._subscribe(lambda: _end_hold(engine, entry, None))

    async def confirm(self, entry: Entry) -> bool:
        """Asks the cluster whether a hold has outlasted an outage. Returns whether it is held."""
        engine = self.engine()
        try:
            with contextlib.suppress(Lost):
                await entry.confirm(math.inf, engine.stopping)
        except Interrupted:
            entry.lose(Lost("the client is closing, so the hold is not resumed", "SUSPENDED"))
        if entry.phase() != "held":
            return False
        if engine.observers.hooks and not entry.completion:
            self._observe_hold(engine, entry)
        return True

    async def release_early(self, ticket: Ticket, caller: object) -> Lost | None:
        """Releases on behalf of `Hold.release`. An open block keeps its ticket until it is left."""
        if not ticket.block:
            return await self.give_back(ticket, caller=caller)
        return await self._release(ticket, None, caller)

    async def give_back(
        self, ticket: Ticket, raised: BaseException | None = None, *, caller: object = None
    ) -> Lost | None:
        """Ends an acquisition and returns its loss, if any. Idempotent.

        `raised` is the exception of its work. `caller` is the releasing thread or task, by default the owner.
        """
        if self._tickets.pop(ticket, None) is None:
            return None
        del (owned := self._owned[ticket.owner])[ticket]
        if not owned:
            del self._owned[ticket.owner]
        ticket.is_open, ticket.outer = False, ()
        error = await self._release(ticket, raised, caller)
        if ticket.closing:
            await self.engine().finish_close(ticket.owner)
        return error

    async def _release(self, ticket: Ticket, raised: BaseException | None, caller: object) -> Lost | None:
        engine, entry = self.engine(), ticket.entry
        assert entry is not None
        last = not (self._reentrant and any(e is entry and t is not ticket for t, e in self._tickets.items()))
        is_owner = caller is None or caller == ticket.owner
        if last and not entry.ended and (ticket.block or not is_owner):
            # A release in reaction to the end of the run takes nothing from it.
            if ticket.block and not is_owner and not entry.run_has_ended:
                entry.dismiss(Lost("another thread or task has released the hold", "RELEASED"))
            entry.end_run()
        # A bare hold is typically released in a `finally` clause.
        cause = sys.exception() if raised is None else raised
        is_cancelled = cause is not None and not isinstance(cause, Exception)
        is_hurried = is_cancelled or (ticket.stop and ticket.stop.is_set())
        try:
            if last:
                try:
                    await entry.await_listeners(caller, ALLOWANCE if is_cancelled else math.inf)
                except asyncio.CancelledError:
                    await entry.release(0)
                    raise
                if self._background_release:
                    await entry.release(0, lingers=not is_hurried)
                else:
                    await entry.release(ALLOWANCE if is_hurried else None)
        finally:
            if last:
                _end_hold(engine, entry, raised)
            if ticket.stop:
                ticket.stop._unsubscribe(ticket.dismiss)
            engine.end(ticket)
        return entry.error() if is_owner or entry.loss() else None


def _outcome(error: BaseException) -> Outcome:
    """Classifies a failed acquisition."""
    if isinstance(error, Closed) or not isinstance(error, Exception):
        return "cancelled"
    return "busy" if isinstance(error, Busy) else "lost" if isinstance(error, Lost) else "error"


def _end_hold(engine: Engine, entry: Entry, raised: BaseException | None) -> None:
    end, entry.completion = entry.completion, None
    if end is None or entry.session.inherited:
        return
    if error := entry.error():
        end("lost" if entry.loss() and not engine.closed.is_set() else "cancelled", error)
    else:
        end("ok" if raised is None else "error" if isinstance(raised, Exception) else "cancelled", raised)
