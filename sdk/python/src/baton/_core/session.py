"""A client-renewed session, and the holds and job claims that depend on it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
import os
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Iterator
from typing import Any

from ..errors import BatonError, Busy, Conflict, Invalid, Lost, Unavailable, Unsupported
from ..hooks import Completion
from ..records import SessionState
from . import wire
from .config import Config
from .log import log
from .supervisor import supervise
from .timing import Interrupted, Signal, backoff, now, wait_any
from .transport import ATTEMPT_TIMEOUT, KEEPALIVE, Request, Transport, request_id
from .wire import Json

Spawn = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]

# How long a caller that timed out or was cancelled waits for its cleanup, which then continues in the background.
CLEANUP_TIMEOUT = 4.0
# The loop's timers stop while the system is suspended, so the deadline is compared with the clock at least this often.
_CLOCK_INTERVAL = 1.0
# How long the watch waits for a renewal after a failover. If all clients of a failed member reopened their streams at
# once, the TLS handshakes would make their renewals time out.
_WATCH_DEFERRAL = 3.0
# Consecutive restarts of one task, which take 3 to 6 s, after which the session ends.
_MAX_RESTARTS = 9


class Tenure:
    """Something that lasts at most as long as its session. `error` and `check` may be called from any thread."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.token = 0
        self.lost = Signal()
        self.ended = False
        # Unlike `lost`, does not fire for a dismissal.
        self.forfeited = Signal()
        self._enclosure = Enclosure(())
        self._error: Lost | None = None
        self._loss: Lost | None = None
        # The end of the maximum hold time or of the job's time limit, and the loss that follows.
        self.expiry = math.inf
        self._overdue: Lost | None = None
        self._slack = 0.0

    def limit(self, seconds: float, overdue: Lost, *, slack: float = 0) -> None:
        """Sets the expiry. For `slack` seconds after it, the owner can still postpone it or call `lose`."""
        self._overdue, self.expiry, self._slack = overdue, now() + seconds, slack

    def depend_on(self, tenures: Iterable[Tenure]) -> None:
        self._enclosure = Enclosure(tenures)
        self._enclosure.watch(self.lose)

    def lose(self, error: Lost) -> None:
        self._loss = self._loss or error
        self.dismiss(error)
        if not self.session.inherited:
            self.forfeited._set()

    def dismiss(self, error: Lost) -> None:
        """Tells the work to stop. The tenure is still held, so nested holds are unaffected."""
        if self._error is None:
            self._error = error
            if self.session.inherited:
                # The subscribers belong to the parent's event loop.
                self.lost._callbacks.clear()
            self.lost._set()

    def loss(self) -> Lost | None:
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
        return error and Lost(error.reason, error.code)

    def check(self) -> None:
        if error := self.error():
            raise error
        if self.ended:
            raise Lost("the hold has been released", "RELEASED")

    def end(self) -> None:
        """Records that the application's work is over, so that a later loss does not count."""
        if error := self.loss():
            self.lose(error)
        self.ended = True
        self._enclosure.unwatch()


class Enclosure:
    """The tenures that a hold, candidate or worker depends on. They may belong to other clients."""

    def __init__(self, tenures: Iterable[Tenure]) -> None:
        # A forked child does not depend on its parent's holds.
        self.tenures = [tenure for tenure in tenures if not tenure.session.inherited]
        self._notify: Callable[[], None] = lambda: None

    def loss(self) -> Lost | None:
        for tenure in self.tenures:
            if loss := tenure.loss():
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


class Entry(Tenure):
    """A hold or a waiter."""

    def __init__(self, session: Session, hold_id: int) -> None:
        super().__init__(session)
        self.id = hold_id
        self.key = ""
        self.granted = Signal()
        self.exceeds_limit = Signal()
        self.release_requested = Signal()
        self.draining = False
        self.updated = Signal()
        # Whether the server may know the ID.
        self.sent = False
        self._streamed = False
        self._warning = ""
        self.election = ""
        # Fires when the release begins.
        self.released = Signal()
        # Whether a call of this client is ending the hold, or has ended it. The server reports that as a loss.
        self.surrendered = False
        self._withheld: Lost | None = None
        # Whether the client has released the hold under its work, after the maximum hold time.
        self.evicted = False
        # Reports the end of the hold to the hooks.
        self.completion: Completion | None = None

    def check(self) -> None:
        super().check()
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

    def merge(self, status: Json, *, streamed: bool) -> None:
        """Applies a status. Responses and stream events arrive in any order, so the state only moves forward."""
        # A candidate with a priority gets a new token and key when it is elected.
        if not self.granted.is_set():
            self.token = int(status.get("fencing_token", self.token))
            self.key = status.get("key", self.key)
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
        if streamed or not self._streamed:
            self.draining = bool(status.get("draining"))
            self.updated._pulse()
        self._streamed |= streamed
        if streamed and (warning := status.get("warning", "")) != self._warning:
            self._warning = warning
            if warning:
                log.warning("%s", warning)
        if status.get("state") == "HELD":
            self.granted._set()
        elif status.get("exceeds_limit"):
            self.exceeds_limit._set()


class Session:
    """Renews one lease, follows the status of its holds, and releases them."""

    def __init__(
        self,
        transport: Transport,
        spawn: Spawn,
        opened: Json,
        sent: float,
        config: Config,
        report_state: Callable[[], None],
    ) -> None:
        self.id = str(opened.get("session", 0))
        self.ended = Signal()
        # One signal for each job poll in progress. Its waiters resume after that poll has added its claims.
        self.polls: set[Signal] = set()
        self._transport = transport
        self._spawn = spawn
        self._command_timeout = config.command_timeout
        self._report_state = report_state
        self._ttl = int(opened.get("ttl_ms", 0)) / 1000
        self._max_safe = self._ttl - min(config.stop_margin, self._ttl / 2) if config.stop_margin else math.inf
        self._deadline = self._at_risk = -math.inf
        self._extended = Signal()
        safe = self._extend(sent, opened)
        # Time between the deadline and the earliest expiry on the server.
        self.stop_margin = self._ttl - safe
        self._interval = self._ttl / 3 * safe / (int(opened["safe_ms"]) / 1000)
        self._pid = os.getpid()
        self._error: Lost | None = None
        self._last_id = 0
        self._entries: dict[int, Entry] = {}
        self._claims: dict[tuple[str, str, int], Tenure] = {}
        self._strays: set[tuple[str, str, int]] = set()
        self._undelivered: list[Entry] = []
        # The entries whose release is not confirmed.
        self._unreleased: set[Entry] = set()
        self._ended_with_only_claims = False
        self._vacated = Signal()
        self._run("deadline timer", self._keep_deadline)
        self._renewal = self._run("renewal", lambda: self._renew(sent))
        self._run("watch", self._watch)

    def _run(self, name: str, run: Callable[[], Awaitable[object]]) -> asyncio.Task[None]:
        """Starts a task that the session cannot do without."""
        task = self._spawn(supervise(f"the {name} of session {self.id}", run, _MAX_RESTARTS))
        task.add_done_callback(self._on_task_end)
        return task

    def _on_task_end(self, task: asyncio.Task[None]) -> None:
        if self.ended.is_set() or not (task.cancelled() or task.exception()):
            return
        self._renewal.cancel()
        error = Lost("a background task of the session failed or was cancelled", "RENEWAL_FAILED")
        if task.cancelled():
            # A program that cancels all tasks, as `asyncio.run` does on exit, can still release its holds.
            task.get_loop().call_later(self._deadline - now(), self.end, error)
        else:
            self.end(error)

    @property
    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def error(self) -> Lost | None:
        """Reads the clock and returns the cause of the session's end, if any. May be called from any thread."""
        if self.inherited:
            return Lost("the hold belongs to the parent of this forked process", "SESSION_EXPIRED")
        if self._error is None and now() >= self._deadline:
            # Stored, so that a renewal that is confirmed later cannot revive the session.
            self._error = Lost("the session was not renewed before its deadline", "RENEWAL_FAILED")
        return self._error

    def state(self) -> SessionState:
        return "lost" if self.error() else "at_risk" if now() >= self._at_risk else "connected"

    def time_left(self) -> float:
        return 0.0 if self.error() else max(self._deadline - now(), 0.0)

    def _extend(self, sent: float, response: Json) -> float:
        """Applies the response to an attempt to open or renew, and returns the safe time."""
        safe = self.move_deadline(sent, response)
        self._extended._pulse()
        return safe

    def move_deadline(self, sent: float, response: Json) -> float:
        """Like `_extend`, but may be called from any thread: a race can only leave the earlier deadline."""
        safe = min(int(response.get("safe_ms", 0)) / 1000, self._max_safe)
        self._deadline = max(self._deadline, sent + safe)
        self._at_risk = max(self._at_risk, sent + safe / 2)
        return safe

    def end(self, error: Lost) -> None:
        self._error = error = self._error or error
        if not self.ended.is_set():
            self._ended_with_only_claims = error.code == "RENEWAL_FAILED" and not (self._entries or self._unreleased)
        for tenure in [*self._entries.values(), *self._claims.values()]:
            if not tenure.ended:
                tenure.lose(error)
        self.ended._set()
        self._report_state()

    def note(self, error: BatonError) -> None:
        """Ends the session if a response says that it has expired."""
        if isinstance(error, Lost) and error.code == "SESSION_EXPIRED":
            self.end(error)

    async def close(self, timeout: float) -> None:
        try:
            body = {"session": self.id}
            await self._transport.send(Request("/v1/session/close", body, deadline=now() + timeout, urgent=True))
        except BatonError as error:
            log.info("session %s was not closed and will expire: %s", self.id, error)

    async def release_except(self, kept: Collection[Tenure], timeout: float) -> None:
        """Releases the other holds and waiters of a session that is left to expire."""
        rest = [entry for entry in (*self._entries.values(), *self._undelivered) if entry.sent and entry not in kept]

        async def release(entry: Entry) -> None:
            await self._send_release(entry, report=False)

        if rest:
            await asyncio.wait([self._spawn(release(entry)) for entry in rest], timeout=timeout)

    def add_entry(self) -> Entry:
        self._last_id += 1
        entry = self._entries[self._last_id] = Entry(self, self._last_id)
        return entry

    def add_claim(self, queue: str, job_id: str, token: int) -> Tenure:
        claim = self._claims[queue, job_id, token] = Tenure(self)
        claim.token = token
        if error := self.error():
            claim.lose(error)
        return claim

    def remove_claim(self, queue: str, job_id: str, token: int) -> None:
        self._claims.pop((queue, job_id, token), None)
        self._vacated._pulse()

    async def join(self, entry: Entry, body: Json, deadline: float, latest: float, *until: Signal) -> bool:
        """Sends Acquire. Returns False if the entry's ID is stale."""
        entry.election = body.get("election", "")
        # The server refuses a candidate with a priority until the session's previous candidacy has been released.
        while "priority" in body and any(old.election == entry.election for old in self._unreleased):
            if not await wait_any(deadline, self._vacated, self.ended, *until):
                raise Unavailable(f"cannot release the previous candidacy: {self._transport.describe_failures()}")
            if any(signal.is_set() for signal in (self.ended, *until)):
                raise Interrupted
        body = {**body, "session": self.id, "id": str(entry.id)}
        request = Request("/v1/session/acquire", body, deadline=deadline, latest=latest, until=(self.ended, *until))
        request.on_send = lambda: setattr(entry, "sent", True)
        request.may_block = "priority" in body
        try:
            entry.merge(await self._transport.send(request), streamed=False)
        except (Busy, Conflict) as error:
            # The server has ended the ID, so an earlier attempt that arrives late has no effect either.
            if error.reason in ("BUSY", "STALE_HOLD_ID"):
                entry.sent = False
            if error.reason == "STALE_HOLD_ID":
                return False
            raise
        except Invalid as error:
            if 'unknown field "priority"' in str(error):
                raise Unsupported("the server does not support priorities; upgrade batond", "UNSUPPORTED") from None
            raise
        except Lost as error:
            self.note(error)
            raise
        return True

    async def release(self, entry: Entry, *, hurry: bool = False) -> None:
        """Ends an entry and waits a bounded time for the server's confirmation. Idempotent."""
        if entry.ended:
            return
        entry.end()
        if self.inherited:
            return
        del self._entries[entry.id]
        entry.released._set()
        self._vacated._pulse()
        if not entry.sent or self._transport.closed:
            return
        self._unreleased.add(entry)
        delivery = self._run("release", lambda: self._deliver(entry))
        try:
            await wait_any(now() + CLEANUP_TIMEOUT if hurry else math.inf, delivery, self.ended)
        except asyncio.CancelledError:
            # The process may be about to exit.
            await wait_any(now() + CLEANUP_TIMEOUT, delivery, self.ended)
            raise

    def limit_hold(self, entry: Entry, name: str, max_hold: float) -> None:
        """Signals the loss after the maximum hold time, and releases one stop margin later, even under hung work."""
        overdue = Lost(f"{name} exceeded its maximum hold time of {max_hold:g} s", "TIME_LIMIT")

        async def enforce() -> None:
            while now() < entry.expiry:
                if await wait_any(min(entry.expiry, now() + _CLOCK_INTERVAL), entry.released):
                    return
            if not entry.ended:
                entry.lose(overdue)
                log.warning("%s, and is released within %g s", overdue, self.stop_margin)
            if not await entry.released.wait(self.stop_margin):
                entry.evicted = True
                await self.release(entry)

        entry.limit(max_hold, overdue)
        self._run("hold timer", enforce)

    async def _deliver(self, entry: Entry) -> None:
        if await self._send_release(entry, report=not entry.surrendered) or self.error():
            return
        log.warning("the release of the hold with token %d is not confirmed; retrying in the background", entry.token)
        self._undelivered.append(entry)
        if len(self._undelivered) == 1:
            self._run("release", self._redeliver)

    async def _redeliver(self) -> None:
        """Retries releases for as long as the session lives, because renewing it keeps their locks held."""
        failures = 0
        while self._undelivered and not await wait_any(now() + backoff(failures), self.ended):
            failures += 1
            for entry in self._undelivered.copy():
                if not self.error() and await self._send_release(entry, report=False):
                    self._undelivered.remove(entry)

    async def _send_release(self, entry: Entry, *, report: bool) -> bool:
        try:
            body = {"session": self.id, "id": str(entry.id)}
            response = await self._transport.send(Request("/v1/session/release", body))
        except Lost as error:
            if report and not self.error():
                entry.lose(error)
            self.note(error)
        except BatonError:
            return False
        else:
            if report and "lost" in response:
                entry.lose(wire.loss(response["lost"]))
        if entry in self._unreleased:
            self._unreleased.remove(entry)
            self._vacated._pulse()
        return True

    async def _keep_deadline(self) -> None:
        """Signals the loss at the deadline, and closes the session once no work relies on it."""
        # The longest delay of this timer since the session was last healthy.
        stall = 0.0
        while not (error := self.error()):
            due = self._at_risk if now() < self._at_risk else self._deadline
            self._report_state()
            due = min(due, now() + _CLOCK_INTERVAL)
            await wait_any(due, self.ended, self._extended)
            stall = max(stall, now() - due) if now() >= self._at_risk else 0.0
        self.end(error)
        if error.code == "RENEWAL_FAILED":
            paused = f"this process was paused, or its event loop was blocked, for {stall:.1f} s"
            cause = paused if stall >= self._interval / 2 else self._transport.describe_failures()
            log.warning("session %s is lost: %s", self.id, cause)
            while self._entries or self._claims:
                await self._vacated.wait()
            await self.close(self._command_timeout)

    async def _renew(self, renewed: float) -> None:
        sent, due = renewed, renewed + self._interval

        def on_send() -> None:
            nonlocal sent
            sent = now()

        while not await wait_any(due, self.ended) and not self.error():
            request = self._renewal_request(self._deadline, self.ended)
            request.on_send = on_send
            try:
                response = await self._transport.send(request)
            except Interrupted:
                break
            except BatonError as error:
                log.info("cannot renew session %s: %s", self.id, error)
                self.note(error)
                due = now() + self._ttl / 20
                continue
            if not self.error():
                self._extend(sent, response)
            due = sent + self._interval
        await self.ended.wait()
        if self._ended_with_only_claims:
            await self._renew_for_handlers()

    async def _renew_for_handlers(self) -> None:
        """Keeps a session that is presumed lost on the server while handlers run, so that their outcomes count."""
        while not self._transport.closed and not all(claim.ended for claim in self._claims.values()):
            due = now() + self._ttl / 3
            try:
                await self._transport.send(self._renewal_request(due))
            except Lost:
                return
            except BatonError:
                due = now() + min(self._ttl / 20, 1)
            await wait_any(due)

    def _renewal_request(self, deadline: float, *until: Signal) -> Request:
        timeout = min(self._ttl / 5, ATTEMPT_TIMEOUT)
        return Request(
            "/v1/session/renew",
            {"session": self.id},
            headers={"Grpc-Metadata-Baton-Attempt-Timeout": f"{round(timeout * 1000)}m"},
            deadline=deadline,
            until=until,
            urgent=True,
            attempt_timeout=timeout,
        )

    async def _watch(self) -> None:
        failures = 0
        while not self.error():
            request = Request(
                "/v1/session/watch",
                {"session": self.id},
                deadline=math.inf,
                until=(self.ended,),
                deferral=_WATCH_DEFERRAL,
                on_message=self._apply,
                keepalive=min(self._ttl / 3, KEEPALIVE),
            )
            try:
                await self._transport.send(request)
            except Interrupted:
                return
            except BatonError as error:
                log.info("cannot watch session %s: %s", self.id, error)
                self.note(error)
                await wait_any(now() + backoff(failures), self.ended)
                failures += 1

    def _apply(self, message: Json) -> bool:
        for status in message.get("holds", ()):
            if entry := self._entries.get(int(status.get("id", 0))):
                entry.merge(status, streamed=True)
        if "claims" in message:
            revision = int(message["claims"].get("revision", 0))
            listed = {(job["queue"], job["id"], int(job["fencing_token"])) for job in message["claims"].get("jobs", ())}
            for key, claim in list(self._claims.items()):
                if claim.token <= revision and key not in listed and not claim.ended:
                    claim.lose(Lost("the job was cancelled, or another client ended its claim", "JOB_REMOVED"))
            if strays := listed - self._claims.keys() - self._strays:
                self._strays |= strays
                self._run("job return", functools.partial(self._return_strays, strays, self.polls.copy()))
        return False

    async def _return_strays(self, strays: set[tuple[str, str, int]], polls: set[Signal]) -> None:
        """Returns claims that no poll accounts for, such as those of an attempt that a frozen member served late."""
        for poll in polls:
            await poll.wait()
        for queue, job_id, token in strays - self._claims.keys():
            # The job may have been finished since. After any other failure, the next keepalive lists it again.
            with contextlib.suppress(BatonError):
                body = {"queue": queue, "id": job_id, "fencing_token": str(token)}
                await self._transport.send(Request("/v1/queue/return", body, request_id()))
        self._strays -= strays
