"""The state machine of a client-renewed session."""

import asyncio
import contextlib
import functools
import itertools
import math
import os
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterator
from typing import Any, Literal

from ..errors import BatonError, Closed, Lost, Unavailable
from ..records import SessionState
from . import wire
from .config import Config
from .hold import Entry, Period, Tenure
from .log import Warnings, log
from .releases import ReleaseIndex, Releases
from .supervisor import supervise
from .timing import CLOCK_INTERVAL, Interrupted, Signal, backoff, entropy, now, wait_any
from .transport import KEEPALIVE, REOPEN_JITTER, Request, Transport, request_id
from .wire import Json

Spawn = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]

# The timeout of the last calls of a closing client or a stopping worker.
CLEANUP_TIMEOUT = 4.0
# The least time before another attempt at a stream that does not open.
_BLOCKED_STREAM_DELAY = 30.0
# Consecutive restarts of one task, which take 3 to 6 s, after which the session ends.
_MAX_RESTARTS = 9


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
        release_index: ReleaseIndex,
        warnings: Warnings,
    ) -> None:
        self.id = str(opened.get("session", 0))
        self.ended = Signal()
        # One signal for each job poll in progress. Its waiters resume after that poll has added its claims.
        self.polls: set[Signal] = set()
        # The number of holds that are waiting.
        self._waiters = 0
        # Includes `open`.
        self._renewals = 1
        # The duration of the latest renewal's successful attempt.
        self._renewal_time = 0.0
        self._renewed, self._waiter_added = Signal(), Signal()
        self._cursor = ""
        self.command_timeout = config.command_timeout
        self.warnings = warnings
        self._transport = transport
        self._spawn = spawn
        self._report_state = report_state
        self._ttl = int(opened.get("ttl_ms", 0)) / 1000
        self._max_safe = self._ttl - min(config.stop_margin, self._ttl / 2) if config.stop_margin else math.inf
        self._incarnation = int(opened.get("cluster_incarnation") or 0)
        # The highest revision of the session's fencing tokens and renewals.
        self._seen = 0
        self.grace = config.session_grace
        self.period = Period()
        self._deadline = self._at_risk = -math.inf
        safe = self.move_deadline(sent, opened)
        # Time between the deadline and the earliest expiry on the server.
        self.stop_margin = self._ttl - safe
        self._interval = self._ttl / 3 * safe / (int(opened["safe_ms"]) / 1000)
        self._pid = os.getpid()
        self._error: Lost | None = None
        self._last_id = 0
        self._entries: dict[int, Entry] = {}
        self._claims: dict[tuple[str, str, int], Tenure] = {}
        self._strays: set[tuple[str, str, int]] = set()
        # The highest revision of a list of claims.
        self._listed_at = 0
        self._pins = 0
        # Fires once the server is known not to have the session.
        self._expired = Signal()
        self._restored = False
        self._ended_with_only_claims = False
        self._vacated = Signal()
        self._run("deadline timer", self._keep_deadline)
        self._renewal = self._run("renewal", lambda: self._renew(sent))
        self._run("watch", self._watch)
        self.releases = Releases(self, release_index)

    def __str__(self) -> str:
        """Returns the ID as batonctl and the web UI print it."""
        return f"{int(self.id):x}"

    def _run(self, name: str, run: Callable[[], Awaitable[object]]) -> asyncio.Task[None]:
        """Starts a task that the session cannot do without."""
        task = self._spawn(supervise(f"the {name} of session {self}", run, _MAX_RESTARTS))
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
        # Read before the deadline, which is extended before a new period begins.
        period = self.period
        if self._error is None and (late := now() - self._deadline) >= 0:
            # Stored, so that a renewal that is confirmed later cannot revive the session or its holds.
            message = "the session was not renewed before its deadline"
            if late >= self.grace:
                self._error = Lost(message, "RENEWAL_FAILED")
            elif period.loss is None:
                period.loss = Lost(f"{message}, and is suspended", "SUSPENDED")
        return self._error

    def phase(self) -> Literal["live", "suspended", "lost", "expired"]:
        """Returns the state, as named in the session protocol. May be called from any thread."""
        if self.error():
            return "expired" if self._expired.is_set() else "lost"
        return "suspended" if self.period.loss else "live"

    def is_live(self) -> bool:
        return self.phase() == "live"

    def state(self) -> SessionState:
        if (phase := self.phase()) == "live":
            return "at_risk" if now() >= self._at_risk else "connected"
        return "suspended" if phase == "suspended" else "lost"

    def time_left(self) -> float:
        return max(self._deadline - now(), 0.0) if self.is_live() else 0.0

    def _extend(self, request: Request, response: Json) -> None:
        """Applies the response to a renewal."""
        is_suspended = self._signal_suspension()
        self.check_incarnation(response)
        if error := self.error():
            self.end(error)
            return
        self.see(int(response.get("revision", 0)))
        self.move_deadline(request.sent, response)
        if is_suspended and now() < self._deadline:
            self.period = Period()
            log.info("the cluster has confirmed the suspended session %s", self)
        self._renewals += 1
        self._renewal_time = now() - request.sent
        self._renewed._pulse()
        self._apply(response, is_renewal=True)
        self._cursor = response.get("cursor", "")

    def see(self, revision: int) -> None:
        self._seen = max(self._seen, revision)

    def renewal_body(self) -> Json:
        """Lets a cluster notice that it has lost writes. May be called from any thread."""
        return {"session": self.id, "seen_revision": str(self._seen), "cluster_incarnation": str(self._incarnation)}

    def check_incarnation(self, renewed: Json) -> None:
        """Loses the session if a renewal comes from a restored cluster. May be called from any thread."""
        # A backup can contain the session without its later holds.
        if int(renewed.get("cluster_incarnation") or 0) not in (0, self._incarnation):
            self._restored = True
            self._error = self._error or Lost("the cluster was reset or restored", "SESSION_EXPIRED")

    def move_deadline(self, sent: float, response: Json) -> float:
        """Returns the safe time. May be called from any thread: a race can only leave the earlier deadline."""
        safe = min(int(response.get("safe_ms", 0)) / 1000, self._max_safe)
        self._deadline = max(self._deadline, sent + safe)
        self._at_risk = max(self._at_risk, sent + safe / 2)
        return safe

    def end(self, error: Lost) -> None:
        self._error = error = self._error or error
        if not self.ended.is_set():
            has_more = self._entries or self.releases.pending or self._pins
            self._ended_with_only_claims = error.code == "RENEWAL_FAILED" and not has_more
        for tenure in [*self._entries.values(), *self._claims.values()]:
            if not tenure.ended:
                tenure.lose(error)
        self.period.loss = self.period.loss or error
        self.period.ended._set()
        self.ended._set()
        self._report_state()

    def _signal_suspension(self) -> bool:
        """Returns whether the session is suspended, and fires the loss signals if it has just become so."""
        period = self.period
        if self.error() or not period.loss:
            return False
        if not period.ended.is_set():
            period.ended._set()
            self._report_state()
            self._run("grace timer", lambda: self._evict_unresumed(period))
            log.warning("session %s is suspended: %s", self, self._transport.describe_failures())
        return True

    async def _evict_unresumed(self, period: Period) -> None:
        """Releases the holds that stay suspended for the grace period, which a live session would keep forever."""
        await self.ended.wait(max(self.grace, self.stop_margin))
        for entry in list(self._entries.values()):
            if entry.period is period and not self.error():
                entry.lose(Lost("the hold was not resumed within the grace period", "RENEWAL_FAILED"))
                entry.evicted = True
                await entry.release(0)

    async def await_verdict(self, deadline: float, *until: Signal) -> None:
        """Waits while the session is suspended."""
        while self.phase() == "suspended":
            if not await wait_any(deadline, self._renewed, self.ended, *until):
                raise Unavailable(f"the session is suspended: {self._transport.describe_failures()}")
            if any(signal.is_set() for signal in until):
                raise Interrupted

    def note(self, error: BatonError) -> None:
        """Ends the session if a response says that it has expired."""
        if isinstance(error, Lost) and error.code == "SESSION_EXPIRED":
            self.end(error)
            self._expired._set()

    async def close(self, timeout: float) -> None:
        try:
            body = {"session": self.id}
            await self._transport.send(Request("/v1/session/close", body, deadline=now() + timeout, urgent=True))
        except BatonError as error:
            log.info("session %s was not closed and will expire: %s", self, error)

    async def release_except(self, kept: Collection[Tenure], timeout: float) -> None:
        """Releases the other holds and waiters of a session that is left to expire."""
        for entry in self._entries.values():
            if entry not in kept:
                self.releases.add(entry)
        self.releases.make_all_due()
        deadline = now() + timeout
        self.releases.awaited += 1
        while self.releases.pending and await wait_any(deadline, self._vacated):
            pass

    async def await_grant(self, entry: Entry, deadline: float, stop: Signal) -> bool:
        """Waits until the entry is no longer just waiting. Returns False at the deadline."""
        self._waiters += 1
        self._waiter_added._pulse()
        try:
            return await wait_any(deadline, entry.granted, entry.lost, entry.refused, stop)
        finally:
            self._waiters -= 1

    @contextlib.contextmanager
    def pinned(self) -> Iterator[None]:
        """Keeps a lost session from being closed under work that has no entry or claim."""
        self._pins += 1
        try:
            yield
        finally:
            self._pins -= 1
            self._vacated._pulse()

    def add_entry(self) -> Entry:
        self._last_id += 1
        entry = self._entries[self._last_id] = Entry(self, self._last_id)
        return entry

    def add_claim(self, queue: str, job_id: str, token: int) -> Tenure:
        claim = self._claims[queue, job_id, token] = Tenure(self)
        claim.token = token
        claim.bind(self.period)
        claim.signal_loss()
        return claim

    def remove_claim(self, queue: str, job_id: str, token: int) -> None:
        self._claims.pop((queue, job_id, token), None)
        self._vacated._pulse()

    def clean_up(self, request: Request) -> None:
        """Delivers a call in the background, even after the session is lost."""
        self._run("cleanup", lambda: self.deliver(request))

    async def deliver(self, request: Request) -> Json:
        """Retries until the cluster responds, because a new Raft leader extends the lease of a lost session too."""
        request.deadline, request.until, request.is_cleanup = math.inf, (self._expired,), True
        for failures in itertools.count():
            request.prepare_retry()
            try:
                return await self._transport.send(request)
            except Interrupted, Closed:
                break
            except BatonError as error:
                self.note(error)
                # A live session keeps what it has not released, so it also retries after a refusal.
                if wire.is_refusal(error) and self.error():
                    break
                if not failures:
                    log.warning("%s failed for session %s; retrying: %s", request.path, self, error)
            await self._expired.wait(backoff(failures))
        return {}

    async def _keep_deadline(self) -> None:
        """Signals the loss at the deadline, and closes the session once no work relies on it."""
        # The longest delay of this timer since the session was last healthy.
        stall = 0.0
        while not (error := self.error()):
            if self._signal_suspension():
                due = self._deadline + self.grace
            else:
                due = self._at_risk if now() < self._at_risk else self._deadline
            self._report_state()
            due = min(due, now() + CLOCK_INTERVAL)
            await wait_any(due, self.ended, self._renewed)
            stall = max(stall, now() - due) if now() >= self._at_risk else 0.0
        self.end(error)
        if error.code == "RENEWAL_FAILED":
            paused = f"this process was paused, or its event loop was blocked, for {stall:.1f} s"
            cause = paused if stall >= self._interval / 2 else self._transport.describe_failures()
            log.warning("session %s is lost: %s", self, cause)
        elif not self._restored:
            return
        while self._entries or self._claims or self._pins:
            await self._vacated.wait()
        await self.deliver(Request("/v1/session/close", {"session": self.id}, urgent=True))
        self._expired._set()

    def _needs_renewals(self) -> bool:
        """A session that is presumed lost stays on the server while handlers run, so that their outcomes count."""
        if not (error := self.error()):
            return True
        self.end(error)
        is_over = self._transport.closed or self._restored or self._expired.is_set()
        return self._ended_with_only_claims and not is_over and not all(claim.ended for claim in self._claims.values())

    async def _renew(self, renewed: float) -> None:
        due = renewed + self._interval
        while self._needs_renewals():
            until = () if self.ended.is_set() else (self.ended,)
            if await wait_any(due, *until) or not self._needs_renewals():
                continue
            deadline = self._deadline + self.grace if until else now() + self._ttl / 3
            request = Request("/v1/session/renew", {}, deadline=deadline, until=until, lane="renewal")
            request.hedge_delay_max, request.on_retry = self._ttl / 5, self._describe_renewal
            self._describe_renewal(request)
            try:
                self._extend(request, await self._transport.send(request))
                due = request.sent + self._interval
            except Interrupted:
                pass
            except BatonError as error:
                log.info("cannot renew session %s: %s", self, error)
                self.note(error)
                due = now() + min(self._ttl / 20, 1)

    def _describe_renewal(self, request: Request) -> None:
        request.body = {**self.renewal_body(), "cursor": self._cursor, "releases": self.releases.oldest()}
        # The hedges of a whole fleet would be a storm of handshakes, so only a client that waits for something is in a
        # hurry to leave a hung member.
        is_waiting = self._waiters or self.polls or self._transport.calls["poll"]
        reserve = max(self._ttl, 10) * entropy.uniform(0.10, 0.15)
        request.first_hedge_delay = 0 if is_waiting else max(self._deadline - now() - reserve, 0)
        request.session_deadline = self._deadline

    async def _watch(self) -> None:
        """Keeps the session's stream open. It only reports changes sooner than the renewals."""
        # `renewals` is their count when the stream was last open.
        failures, renewals, has_warned = 0, 0, False
        while not self.error():
            request = Request("/v1/session/watch", {"session": self.id}, until=(self.ended,), is_session_stream=True)
            request.on_message, request.keepalive = self._apply, min(self._ttl / 3, KEEPALIVE)
            # An attempt that begins in a partition says nothing about the proxy.
            is_fair = self._renewals > renewals
            try:
                await self._transport.send(request)
            except Interrupted:
                failures, renewals = 0, self._renewals
            except BatonError as error:
                self.note(error)
                failures += 1
                if not self.error() and (wire.is_refusal(error) or (is_fair and self._renewals >= renewals + 2)):
                    if not has_warned:
                        has_warned = True
                        log.warning(
                            "cannot watch session %s, so grants and losses arrive late, with the renewals; "
                            "check for a proxy that buffers responses: %s",
                            self,
                            error,
                        )
                    await self.ended.wait(_BLOCKED_STREAM_DELAY * entropy.uniform(1, 2))
            await self._await_turn_to_reopen()
            await self.ended.wait(backoff(failures) + entropy.uniform(0, REOPEN_JITTER))

    async def _await_turn_to_reopen(self) -> None:
        """Makes the clients of a failed member reconnect one by one, after their renewals, unless a hold is waiting."""
        if not self._waiters:
            await wait_any(math.inf, self._renewed, self._waiter_added, self.ended)
        if not self._waiters:
            await wait_any(now() + self._reopen_delay(), self._waiter_added, self.ended)

    def _reopen_delay(self) -> float:
        """A slow renewal shows that the member is still busy with handshakes."""
        return min(20 * self._renewal_time, self._ttl)

    def _apply(self, message: Json, *, is_renewal: bool = False) -> bool:
        """Applies the changes that the stream or a renewal reports."""
        for status in message.get("holds", ()):
            if entry := self._entries.get(int(status.get("id", 0))):
                entry.merge(status)
        if "claims" in message:
            revision = int(message["claims"].get("revision", 0))
            listed = {(job["queue"], job["id"], int(job["fencing_token"])) for job in message["claims"].get("jobs", ())}
            for key, claim in list(self._claims.items()):
                if claim.token <= revision and key not in listed and not claim.ended:
                    claim.lose(Lost("the job was cancelled, or another client ended its claim", "JOB_REMOVED"))
            # A renewal can repeat an old list, whose jobs have been finished since.
            is_current = not is_renewal or revision > self._listed_at
            self._listed_at = max(self._listed_at, revision)
            if is_current and (strays := listed - self._claims.keys() - self._strays):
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
                await self._transport.send(Request("/v1/queue/return", body, request_id(), is_cleanup=True))
        self._strays -= strays
