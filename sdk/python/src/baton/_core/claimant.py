"""The bookkeeping of a lock object: which thread or task has which hold."""

from __future__ import annotations

from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass

from ..errors import Invalid, Lost
from . import wire
from .engine import EngineRef
from .session import Entry
from .timing import Signal
from .wire import Json

# The context, and not the thread, determines nesting: a web framework enters a block on a pooled thread, and then uses
# that thread for other requests while the block is still open.
_latest_block: ContextVar[Ticket | None] = ContextVar("baton_block", default=None)


@dataclass(eq=False)
class Ticket:
    """One acquisition. The caller creates it first, so that it can undo the acquisition after an interrupt."""

    # The thread or task.
    owner: object
    # Whether a `with` block ends the hold.
    block: bool
    # Whether close() signals the holder and waits for it.
    candidate: bool = False
    entry: Entry | None = None
    finished: Signal | None = None
    # Whether the acquisition has succeeded and has not been given back.
    is_open: bool = False
    # The owner's block in which this one began.
    outer: Ticket | None = None

    @classmethod
    def for_block(cls, owner: object, *, candidate: bool = False) -> Ticket:
        """Returns the ticket of a block that begins in the caller's context."""
        ticket = cls(owner, block=True, candidate=candidate, outer=_latest_block.get())
        while ticket.outer and not (ticket.outer.is_open and ticket.outer.owner == owner):
            ticket.outer = ticket.outer.outer
        _latest_block.set(ticket)
        return ticket

    def enclosing(self) -> Iterator[Entry]:
        """Yields the holds of the open blocks around this one, innermost first."""
        ticket = self.outer
        while ticket:
            if ticket.is_open and ticket.entry:
                yield ticket.entry
            ticket = ticket.outer


class Claimant:
    """Acquires and releases one resource for any number of threads or tasks."""

    def __init__(self, engine: EngineRef, body: Json, timeout: float | None, *, reentrant: bool = False) -> None:
        self.engine = engine
        self.body = body
        self.kind, self.name = next(iter(body.items()))
        self.timeout = None if timeout is None else wire.seconds("timeout", timeout)
        self._reentrant = reentrant
        self._tickets: dict[Ticket, Entry] = {}

    def __str__(self) -> str:
        return f"{self.kind} {self.name!r}"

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
        return next((pair for pair in reversed(self._tickets.copy().items()) if pair[0].owner == owner), None)

    def pick(self, owner: object, *, block: bool) -> Ticket:
        """Chooses the acquisition that a release ends: the caller's newest, or else the oldest of another owner."""
        tickets = [ticket for ticket in self._tickets if ticket.block == block]
        for ticket in reversed(tickets):
            if ticket.owner == owner:
                return ticket
        if tickets and (block or not self._reentrant):
            return tickets[0]
        raise RuntimeError(f"cannot release {self}: it was not acquired with acquire()")

    async def take(self, ticket: Ticket, timeout: float | None) -> Entry:
        engine = self.engine()
        own = self.newest(ticket.owner) if self._reentrant else None
        if own and not own[1].session.inherited and not own[1].ended:
            entry = own[1]
            entry.check()
        else:
            parent = next(filter(engine.is_current, ticket.enclosing()), None)
            stop = engine.stopping if ticket.candidate else engine.closed
            entry = await engine.acquire(self.body, timeout, stop, parent)
        ticket.entry = self._tickets[ticket] = entry
        ticket.is_open = True
        if ticket.candidate:
            ticket.finished = finished = Signal()
            engine.running[finished] = ticket.owner

            def dismiss() -> None:
                entry.lose(Lost("the client is closing", "RELEASED"))

            engine.stopping._subscribe(dismiss)
            finished._subscribe(lambda: engine.stopping._unsubscribe(dismiss))
        return entry

    async def release_early(self, ticket: Ticket) -> Lost | None:
        """Releases on behalf of `Hold.release`. An open block keeps its ticket until it is left."""
        if not ticket.block:
            return await self.give_back(ticket)
        return await self._release(ticket)

    async def give_back(self, ticket: Ticket) -> Lost | None:
        """Ends an acquisition and returns its loss, if any. Idempotent."""
        if self._tickets.pop(ticket, None) is None:
            return None
        engine = self.engine()
        ticket.is_open = False
        try:
            return await self._release(ticket)
        finally:
            if ticket.finished and engine.running.pop(ticket.finished, None):
                ticket.finished._set()

    async def _release(self, ticket: Ticket) -> Lost | None:
        entry = ticket.entry
        assert entry is not None
        if not (self._reentrant and any(e is entry and t is not ticket for t, e in self._tickets.items())):
            await entry.session.release(entry)
        return entry.error()
