"""Background candidates."""

import contextlib
import contextvars
import functools
import math
from collections.abc import Callable, Generator
from typing import Any

from .._core import wire
from .._core.claimant import Claimant
from .._core.config import default_label
from .._core.engine import Engine
from .._core.hold import Enclosure
from .._core.listeners import Listeners
from .._core.log import log
from .._core.pickling import ProcessLocal
from .._core.supervisor import supervise
from .._core.timing import ALLOWANCE, Signal, now, wait_any
from .._core.wire import Json
from .._core.work import current_enclosure
from ..errors import BatonError, Busy, Closed, Lost
from ..records import Leader
from ._campaign import Campaign
from ._locks import Hold

TermListener = Callable[[bool, Hold], object]


class Candidate(ProcessLocal):
    """A campaign that continues after each term until it is closed. Start it with `await` or `async with`."""

    _refusal = ("a candidate", "pass the election, and campaign in the other process")

    def __init__(self, claimant: Claimant, on_change: TermListener | None) -> None:
        self._claimant = claimant
        self._listener = on_change
        self._stopping = Signal()
        self._campaign = Campaign(claimant, self._stopping, is_background=True)
        # The engine that runs the campaign. A forked child has another.
        self._engine: Engine | None = None
        # The handle of the current or last term.
        self._term: Hold | None = None
        self._error: BatonError | None = None
        self._elected = Signal()
        self._finished = Signal()
        # When the listener will have kept an ended term for the close timeout. None unless it keeps one.
        self._listener_due: float | None = None
        # The threaded client replaces this, to keep the listener off the event loop.
        self._new_listeners: Callable[[], Listeners] = Listeners.on_event_loop

    @property
    def leadership(self) -> Hold | None:
        """The current term, or None while the candidate does not lead."""
        if term := self._term:
            with contextlib.suppress(Lost):
                term.check()
                return term
        return None

    @property
    def is_leader(self) -> bool:
        """Whether the candidate leads. Reads the clock and does no IO."""
        return self.leadership is not None

    async def leader(self) -> Leader | None:
        """Returns the leader, which is this candidate exactly if `is_leader`. Otherwise asks the cluster."""
        engine, place = self._claimant.engine(), None
        if not (term := self.leadership):
            place = await read_leader(engine, self._claimant.name)
            term = self.leadership
        if term:
            return Leader(term.token, term._entry.value, engine.config.label or default_label())
        leader = to_leader(place)
        if not place or not leader:
            return None
        # The cluster knows of a term before the candidate does, and for longer.
        has_own_token = self._term and self._term.token == leader.token
        has_own_session = int(place.get("session", 0)) == engine.session_id()
        return None if has_own_token or (has_own_session and leader.value == self._claimant.body["value"]) else leader

    async def wait_for_leadership(self, timeout: float | None = None) -> Hold:
        """Returns the current or next term.

        Raises `Busy` after the timeout, or the error with which the cluster is refusing the campaign, such as `Denied`.
        The campaign continues after both.
        """
        deadline = math.inf if timeout is None else now() + wire.seconds("timeout", timeout)
        await self
        engine, refused = self._claimant.engine(), self._campaign.refused
        while not (term := self.leadership):
            if self._finished.is_set() or self._engine is not engine:
                raise self._error or Closed("the candidate is closed, or belongs to the parent of this forked process")
            if refused.is_set() and (refusal := self._campaign.retries.error()):
                raise refusal
            if not await wait_any(deadline, self._elected, refused, self._finished):
                # Only the cluster can tell a wait behind another leader from an outage.
                await engine.read_by(deadline + ALLOWANCE, "/v1/line", {"election": self._claimant.name})
                if term := self.leadership:
                    break
                raise Busy(f"{self._claimant} is busy after {timeout:g} s")
        return term

    async def resign(self) -> None:
        """Ends the current or suspended term, if any. The candidate then campaigns again.

        Waits for the release up to the close timeout.
        """
        await self._resign(wait=True)

    async def close(self) -> None:
        """Resigns and stops campaigning, and waits like `resign`. Idempotent."""
        await self._close(wait=True)

    async def _resign(self, *, wait: bool) -> None:
        if self._term and self._engine is self._claimant.engine():
            if not self._term._entry.ended:
                self._term._entry.dismiss(Lost("the candidate has resigned", "RELEASED"))
            if wait:
                await self._await_release(self._campaign.released, self._finished)

    async def _close(self, *, wait: bool) -> None:
        if self._engine is self._claimant.engine():
            self._stopping._set()
            if wait:
                await self._await_release(self._finished)

    async def _await_release(self, *done: Signal) -> None:
        """The wait is bounded, because the listener may be waiting for the caller."""
        deadline = now() + self._claimant.engine().config.close_timeout
        if not await wait_any(deadline, *done) and self._listener_due is not None:
            log.warning("%s; the release will follow its return", self._listener_error())

    def _listener_error(self) -> Busy:
        return Busy(f"the listener of the candidate in {self._claimant} has not returned within the close timeout")

    def _check_health(self) -> BatonError | None:
        if self._listener_due is not None and now() >= self._listener_due:
            return self._listener_error()
        return self._campaign.retries.error()

    def __await__(self) -> Generator[Any, None, Candidate]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Candidate:
        if self._engine is None:
            engine = self._claimant.engine()
            engine.ensure_open()
            self._engine = engine
            engine.spawn(self._run(engine, current_enclosure())).add_done_callback(lambda _: self._finished._set())
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.close()

    async def _run(self, engine: Engine, enclosure: Enclosure) -> None:
        # The creator's context, so that the listener's tasks are not nested in the term.
        serve = functools.partial(self._serve, contextvars.copy_context())
        # The enclosing block can end before the next campaign would notice its loss.
        enclosure.watch(self._fail)
        engine.stopping._subscribe(self._stopping._set)
        engine.health_checks.add(self._check_health)
        try:
            # The session's tasks inherit the owner with the context, and must not keep the candidate alive.
            await supervise(f"the candidate in {self._claimant}", lambda: self._campaign.lead(serve, object()))
        except BatonError as error:
            self._fail(error)
        finally:
            engine.health_checks.discard(self._check_health)
            engine.stopping._unsubscribe(self._stopping._set)
            enclosure.unwatch()

    def _fail(self, error: BatonError) -> None:
        if not self._error:
            self._error = error
            log.warning("the candidate in %s has stopped: %s", self._claimant, error)
        self._stopping._set()

    async def _serve(self, context: contextvars.Context, term: Hold) -> None:
        """The leader's callback. Raises the error of the listener's first call."""
        entry, listener = term._entry, self._listener
        listeners = entry.listeners = entry.listeners or self._new_listeners()
        failures: list[Exception] = []

        def start(listener: TermListener) -> None:
            try:
                listener(True, term)
            except Exception as error:
                # After a handover's signal, `Lost` is the listener's way to stop.
                if not (isinstance(error, Lost) and entry.handover):
                    failures.append(error)
                    listeners.post(entry.end_run)

        def stop() -> None:
            entry.end_run()
            if listener:
                self._listener_due = now() + self._claimant.engine().config.close_timeout
                context.run(listeners.add, lambda: listener(False, term))

        self._term, term._has_candidate = term, True
        self._elected._pulse()
        if listener:
            context.run(listeners.add, lambda: start(listener))
        # In the signal itself, so that a release by another thread finds the call and waits for it.
        term.lost._subscribe(stop)
        await term.lost.wait()
        await listeners.wait(math.inf)
        self._listener_due = None
        if failures:
            raise failures[0]


async def read_leader(engine: Engine, election: str) -> Json | None:
    line = await engine.read("/v1/line", {"election": election})
    return next((place for place in line.get("places", ()) if place.get("holds")), None)


def to_leader(place: Json | None) -> Leader | None:
    if not place:
        return None
    return Leader(int(place.get("fencing_token", 0)), place.get("value", ""), place.get("label", ""))
