"""The state machine of a hold, and the tenure that holds share with job claims and shards."""

import asyncio
import contextlib
import math
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Literal

from ..errors import BatonError, Busy, Closed, Conflict, Lost, Unavailable
from ..hooks import Completion
from . import wire
from .listeners import Listeners
from .log import log
from .timing import ALLOWANCE, CLOCK_INTERVAL, Interrupted, Signal, backoff, now, wait_any
from .transport import Request
from .wire import Json

if TYPE_CHECKING:
    from .session import Session


class Period:
    """A time in which a session is live without interruption. It ends with a suspension or a loss."""

    def __init__(self) -> None:
        # Set by the first thread that sees the deadline pass. `ended` follows on the event loop.
        self.loss: Lost | None = None
        self.ended = Signal()


class Tenure:
    """Something that lasts at most as long as its session. `error` and `check` may be called from any thread."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self._token = 0
        # The resource that errors name, such as `lock 'deploy'`.
        self.resource = ""
        # Tells the work to stop, for any reason.
        self.lost = Signal()
        self.signalled_at = math.inf
        self.listeners: Listeners | None = None
        # The number of the latest run of the application's work. Only a leader's callback has several.
        self.run = 0
        self.run_has_ended = False
        self.ended = False
        # Unlike `lost`, does not fire for a dismissal.
        self.forfeited = Signal()
        # Unlike `lost`, does not fire for a suspension that can be undone.
        self.stopped = Signal()
        # None for a waiter or a registration, which a suspension does not affect.
        self.period: Period | None = None
        self._enclosure = UNENCLOSED
        self._error: Lost | None = None
        self._loss: Lost | None = None
        # The end of the maximum hold time or of the job's time limit, and the loss that follows.
        self.expiry = math.inf
        self._overdue: Lost | None = None
        self._slack = 0.0

    @property
    def token(self) -> int:
        return self._token

    @token.setter
    def token(self, token: int) -> None:
        self._token = token
        self.session.see(token)

    def limit(self, seconds: float, overdue: Lost, *, slack: float = 0) -> None:
        """Sets the expiry. For `slack` seconds after it, the owner can still postpone it or call `lose`."""
        self._overdue, self.expiry, self._slack = overdue, now() + seconds, slack

    def depend_on(self, tenures: Collection[Tenure]) -> None:
        # Watching makes a reference cycle, which would leave every hold to the garbage collector.
        if tenures:
            self._enclosure = Enclosure(tenures)
            self._enclosure.watch(self.lose)

    def bind(self, period: Period) -> None:
        """Makes the tenure valid only until the period ends."""
        self.period = period
        period.ended._subscribe(self.signal_loss)

    def signal_loss(self) -> None:
        if not self.ended and (error := self.loss()):
            self.lose(error)

    def lose(self, error: Lost) -> None:
        self._loss = self._loss or error
        self.dismiss(error)
        if not self.session.inherited:
            self.forfeited._set()

    def dismiss(self, error: Lost) -> None:
        """Tells the work to stop. The tenure is still held, so nested holds are unaffected."""
        if self._error is None:
            self._error = error
            self._signal()
            self.stopped._set()

    def end_run(self) -> None:
        """Invalidates the handle of the current run, and stops the work that the run has started. Is not a loss."""
        self.run_has_ended = True
        self._signal()

    def _signal(self) -> None:
        if self.session.inherited:
            # The subscribers belong to the parent's event loop.
            self.lost._callbacks.clear()
            self.stopped._callbacks.clear()
        if not self.lost.is_set():
            self.signalled_at = now()
            self.lost._set()

    async def await_listeners(self, caller: object = None, timeout: float = math.inf) -> None:
        """Waits up to one stop margin for the listeners, unless `caller` is their thread."""
        listeners, session = self.listeners, self.session
        if not listeners or session.inherited or session._transport.closed:
            return
        if caller is None or caller != listeners.thread:
            await listeners.wait(now() + min(session.stop_margin, timeout))

    def loss(self) -> Lost | None:
        return self._final_loss() or (self.period.loss if self.period and not self.ended else None)

    def _final_loss(self) -> Lost | None:
        if self._loss or self.ended:
            return self._loss
        overdue = self._overdue if self._overdue and now() >= self.expiry + self._slack else None
        return self.session.error() or self._enclosure.loss() or overdue

    def deadline(self) -> float:
        """Returns when the loss signal fires unless a renewal succeeds."""
        outer = (tenure.deadline() for tenure in self._enclosure.tenures if not tenure.ended)
        return min(self.session._deadline, self.expiry, *outer)

    def time_left(self) -> float:
        try:
            self.check()
        except Lost:
            return 0.0
        return max(self.deadline() - now(), 0.0)

    def error(self) -> Lost | None:
        """Returns a new exception for a loss or dismissal that came while the application relied on the tenure."""
        error = self._error or self.loss()
        return error and wire.about(self.resource, Lost(error.reason, error.code))

    def check(self, run: int | None = None) -> None:
        """Raises `Lost` unless a run, by default the latest, may go on."""
        if error := self.error():
            raise error
        if self.ended:
            raise wire.about(self.resource, Lost("the hold has been released", "RELEASED"))
        if self.run_has_ended or run not in (None, self.run):
            raise wire.about(self.resource, Lost("the block, callback or handler has ended", "RELEASED"))

    def end(self) -> None:
        """Records that the application's work is over, so that a later loss does not count."""
        if error := self.loss():
            self.lose(error)
        self.ended = True
        self._enclosure.unwatch()
        if self.period:
            self.period.ended._unsubscribe(self.signal_loss)


class Enclosure:
    """The tenures that a hold, candidate or worker depends on. They may belong to other clients."""

    def __init__(self, tenures: Iterable[Tenure]) -> None:
        # A forked child does not depend on its parent's holds.
        self.tenures = [tenure for tenure in tenures if not tenure.session.inherited]
        self._periods = {tenure: tenure.period for tenure in self.tenures}
        self._notify: Callable[[], None] = lambda: None

    def loss(self) -> Lost | None:
        for tenure in self.tenures:
            period = self._periods[tenure]
            # Nested work stays lost when a hold is resumed.
            if loss := tenure.loss() or (period.loss if period and period is not tenure.period else None):
                return Lost(loss.reason, loss.code)
        return None

    def check(self) -> None:
        if loss := self.loss():
            raise loss

    def watch(self, on_loss: Callable[[Lost], object]) -> None:
        """Calls `on_loss` on the caller's event loop after a loss, until `unwatch`."""
        loop = asyncio.get_running_loop()

        def notify() -> None:
            if asyncio.get_running_loop() is not loop:
                with contextlib.suppress(RuntimeError):  # The loop has been closed.
                    loop.call_soon_threadsafe(notify)
            elif loss := self.loss():
                on_loss(loss)

        self._notify = notify
        for tenure in self.tenures:
            tenure.forfeited._subscribe(notify)

    def unwatch(self) -> None:
        tenures, self.tenures = self.tenures, []
        for tenure in tenures:
            tenure.forfeited._unsubscribe(self._notify)


UNENCLOSED = Enclosure(())


class Entry(Tenure):
    """A hold or a waiter."""

    def __init__(self, session: Session, hold_id: int) -> None:
        super().__init__(session)
        self.id = hold_id
        self.key = ""
        # The value that other clients see.
        self.value = ""
        self.granted = Signal()
        # Fires with the `conflict` that keeps a waiter from ever being granted.
        self.refused = Signal()
        self.conflict = ""
        self.release_requested = Signal()
        self.draining = False
        self.updated = Signal()
        # The body of Acquire.
        self.body: Json = {}
        self.needs_release = True
        # The names in whose wait queues the entry is.
        self.names: Collection[str] = ()
        # Fires when the release ends. Its response may report an earlier loss.
        self.settled = Signal()
        self.lost_before: Lost | None = None
        # Fires when the release begins.
        self.released = Signal()
        # Whether a call of this client is ending the hold, or has ended it. The server reports that as a loss.
        self.surrendered = False
        self._withheld: Lost | None = None
        # Set once a candidate's handover has ended the current run. Fires when that call ends.
        self.handover: Signal | None = None
        # Whether the client has released the hold under its work, after the maximum hold time or grace period.
        self.evicted = False
        # Reports the end of the hold to the hooks.
        self.completion: Completion | None = None
        # The asyncio blocks that the loss signal cancels, outermost first.
        self.blocks: list[Any] = []

    def can_continue(self) -> bool:
        """Returns whether nothing but a suspension stands in the entry's way."""
        return not (self.ended or self._error or self._final_loss())

    def phase(self) -> Literal["waiting", "held", "suspended", "lost", "releasing", "released"]:
        """Returns the state, as named in the session protocol. A registration counts as waiting."""
        if self.ended:
            return "releasing" if self.id in self.session.releases.pending else "released"
        if not self.can_continue():
            return "lost"
        if self.period and self.period.loss:
            # A shard has no Acquire that could confirm it.
            return "suspended" if self.body else "lost"
        return "held" if self.period else "waiting"

    def signal_loss(self) -> None:
        if self.phase() == "suspended":
            self._signal()
            self.forfeited._set()
        else:
            super().signal_loss()

    def begin_run(self) -> None:
        """Starts another run under a confirmed hold. The handles of earlier runs stay invalid."""
        self.run += 1
        self.run_has_ended, self.lost, self.handover = False, Signal(), None

    def check(self, run: int | None = None) -> None:
        super().check(run)
        if self.surrendered:
            raise Lost("the hold is being released", "RELEASED")

    @contextlib.contextmanager
    def surrender(self, request: Request) -> Iterator[None]:
        """Encloses a call that ends the hold. The hold stays valid only if the call certainly had no effect."""
        self.check()
        self.surrendered = True
        try:
            yield
        except BaseException as error:
            self.surrendered = False
            if isinstance(error, Lost):
                self.lose(error)
            elif request.in_doubt:
                self.lose(Lost(f"{request.path} may have ended the hold", "RELEASED"))
            elif self._withheld:
                self.lose(self._withheld)
            raise

    def fences(self) -> list[Entry]:
        """Returns the holds that a fenced write compares: this one, and its session's unreleased enclosing ones."""
        outer = (tenure for tenure in self._enclosure.tenures if tenure.session is self.session and not tenure.ended)
        # A job claim has no key.
        return [self, *(tenure for tenure in outer if isinstance(tenure, Entry))]

    def merge(self, status: Json) -> None:
        """Applies a status. Responses and reports arrive in any order, so the state only moves forward."""
        if warning := status.get("warning"):
            self.session.warnings.log(warning)
        # A candidate with a priority gets a new token and key when it is elected.
        if not self.granted.is_set():
            self.token = int(status.get("fencing_token", self.token))
            self.key = status.get("key", self.key)
        if status.get("lost", {}).get("code") == "NAME_COLLISION":
            self._refuse(status["lost"]["reason"])
            return
        if status.get("state") == "LOST":
            loss = wire.loss(status.get("lost", {}))
            self.session.note(loss)
            if self.surrendered:
                self._withheld = loss
            else:
                self.lose(loss)
            return
        if "release_requested" in status:
            self.release_requested._set()
        self.draining = bool(status.get("draining"))
        self.updated._pulse()
        if status.get("state") == "HELD":
            self.granted._set()
        elif status.get("exceeds_limit"):
            self._refuse("the semaphore now has fewer permits than were requested")

    def _refuse(self, conflict: str) -> None:
        self.conflict = conflict
        self.refused._set()

    def _acquire_request(self, deadline: float, *until: Signal) -> Request:
        may_block = "priority" in self.body
        return Request("/v1/session/acquire", self.body, deadline=deadline, until=until, may_block=may_block)

    async def join(self, body: Json, deadline: float, latest: float, *until: Signal) -> bool:
        """Sends Acquire, with pending releases. Returns False if the entry's ID is stale."""
        self.body = {**body, "session": self.session.id, "id": str(self.id)}
        self.value = body.get("value", "")
        request = self._acquire_request(deadline, self.session.ended, *until)
        request.latest = latest
        releases, taken = self.session.releases.index.carry(self.names, may_wait=not body["no_wait"])
        if releases:
            request.body = {**self.body, "releases": releases}
        status: Json = {}
        try:
            status = await self.session._transport.send(request)
        except (Busy, Conflict) as error:
            # The server has ended the ID, so an earlier attempt that arrives late has no effect either.
            self.needs_release = error.reason not in ("BUSY", "STALE_HOLD_ID")
            if error.reason == "STALE_HOLD_ID":
                return False
            raise
        except Lost as error:
            self.session.note(error)
            raise
        finally:
            for entry in taken:
                entry.session.releases.end_linger(entry, has_ended=status.get("releases_ended") is True)
        if body["no_wait"] and status.get("state") not in ("HELD", "LOST"):
            raise Unavailable(f"the response to {request.path} with no_wait neither grants nor ends the hold")
        self.merge(status)
        return True

    async def release(self, timeout: float | None = None, *, lingers: bool = False) -> None:
        """Ends the entry. Idempotent.

        Waits for the cluster up to `timeout`, by default the command timeout, and only while the session is live.
        """
        if self.ended:
            return
        self.end()
        if self.session.inherited:
            return
        del self.session._entries[self.id]
        self.released._set()
        self.session._vacated._pulse()
        if not self.needs_release or self.session._transport.closed:
            return
        session, releases = self.session, self.session.releases
        releases.add(self, lingers=lingers)
        if timeout == 0 or not session.is_live():
            return
        releases.awaited += 1
        try:
            deadline = now() + (session.command_timeout if timeout is None else timeout)
            await wait_any(deadline, self.settled, session.period.ended)
        except asyncio.CancelledError:
            # The process may be about to exit, and may have cancelled the release loop too.
            releases.add(self)
            if timeout is None:
                await wait_any(now() + ALLOWANCE, self.settled, session.period.ended)
            raise
        finally:
            releases.awaited -= 1
        if self.lost_before and not self.surrendered:
            self.lose(self.lost_before)

    async def confirm(self, deadline: float, stop: Signal) -> None:
        """Asks the cluster whether a grant has outlasted an outage, and then binds the entry or raises `Lost`."""
        failures = 0
        while self.can_continue():
            if stop.is_set():
                raise Interrupted
            try:
                await self.session.await_verdict(deadline, self.stopped, stop)
                period = self.session.period
                if not self.can_continue():
                    break
                # The retry of Acquire commits through Raft, so it cannot miss a forced release.
                request = self._acquire_request(deadline, period.ended, self.stopped, stop)
                status = await self.session._transport.send(request)
            except Interrupted:
                continue
            except BatonError as error:
                self.session.note(error)
                if isinstance(error, Closed) or wire.is_refusal(error):
                    if self.can_continue():
                        self.lose(Lost(f"cannot confirm the hold: {error}", "RENEWAL_FAILED"))
                elif now() >= deadline:
                    raise
                await wait_any(min(deadline, now() + backoff(failures)), self.stopped, self.released, stop)
                failures += 1
                continue
            if not self.can_continue():
                break
            self.merge(status)
            if status.get("state") != "HELD" or int(status.get("fencing_token", 0)) != self.token:
                self.lose(Lost("the hold has ended during the outage", "RELEASED"))
            elif not period.loss:
                if self.period not in (None, period):
                    self.forfeited = Signal()
                    if not self.run_has_ended:
                        self.lost = Signal()
                self.bind(period)
                return
        self.check()

    def limit_hold(self, name: str, max_hold: float) -> None:
        """Signals the loss after the maximum hold time, and releases one stop margin later, even under hung work."""
        overdue = Lost(f"{name} exceeded its maximum hold time of {max_hold:g} s", "TIME_LIMIT")

        async def enforce() -> None:
            while now() < self.expiry:
                if await wait_any(min(self.expiry, now() + CLOCK_INTERVAL), self.released):
                    return
            if not self.ended:
                self.lose(overdue)
                log.warning("%s, and is released within %g s", overdue, self.session.stop_margin)
            if not await self.released.wait(self.session.stop_margin):
                self.evicted = True
                await self.release()

        self.limit(max_hold, overdue)
        self.session._run("hold timer", enforce)
