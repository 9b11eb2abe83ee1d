"""The ownerships of one shard worker in one session: their deadlines, and the calls that extend and end them."""

import math
from collections.abc import Callable

from ..errors import BatonError, Lost
from . import wire
from .engine import Engine
from .hold import Entry
from .log import log
from .retries import is_transient
from .session import _MAX_RESTARTS, Session
from .supervisor import supervise
from .timing import CLOCK_INTERVAL, Interrupted, Signal, Slots, backoff, now, wait_any
from .transport import LONG_POLL, Request, skip_wait
from .wire import Json

_RELEASE_BATCH = 1000
_ERROR_MAX = 1000


class Ownership(Entry):
    """One grant of a shard. It is not a hold of the session, so it has no ID."""

    def __init__(self, session: Session, listed: Json, deadline: float) -> None:
        super().__init__(session, 0)
        self.shard: str = listed["shard"]
        self.token = int(listed["fencing_token"])
        self.key = listed["key"]
        self.stopping = Signal()
        self.lost._subscribe(self.stopping._set)
        self.release_requested._subscribe(self.stopping._set)
        self._deadline = deadline
        self._expired = False
        self._stall_timeout = math.inf
        self.is_released = False
        self.bind(session.period)

    def expect_heartbeats(self, timeout: float) -> None:
        self._stall_timeout = timeout
        self.limit(timeout, Lost(f"the handler sent no heartbeat for {timeout:g} s", "TIME_LIMIT"))

    def heartbeat(self) -> None:
        """Restarts the stall timeout, unless it has ended. Any thread may call it."""
        if (time := now()) < self.expiry:
            self.expiry = time + self._stall_timeout

    def own_fault(self) -> str:
        """Describes a loss that the server does not know of, so that only a release moves the shard. Else empty."""
        loss = self.error()
        is_local = self._expired or (loss and self._overdue and loss.reason == self._overdue.reason)
        return loss.reason if loss and is_local else ""

    def loss(self) -> Lost | None:
        if error := super().loss():
            return error
        if not self.ended and now() >= self._deadline:
            # Stored, so that a later response cannot revive the ownership.
            self._expired = True
        return Lost("the ownership was not extended before its deadline", "RENEWAL_FAILED") if self._expired else None

    def deadline(self) -> float:
        return min(super().deadline(), self._deadline)

    def extend(self, deadline: float) -> None:
        self.signal_loss()
        self._deadline = max(self._deadline, deadline)


class ShardSync:
    """Follows the shards that the server grants to a worker, and calls `on_grant` once for each ownership."""

    def __init__(
        self, engine: Engine, session: Session, group: str, worker: str, on_grant: Callable[[Ownership], object]
    ) -> None:
        self._engine = engine
        self._session = session
        self._scope = {"group": group, "session": session.id}
        self._worker = worker
        self._on_grant = on_grant
        # Includes finished ownerships, which must not start again while the server lists them.
        self._listed: dict[tuple[str, int], Ownership] = {}
        self._deadline = 0.0
        self._leaving = False
        # Whether a sync has shown that the worker is no member, after which it is granted nothing.
        self._left = False
        # The number of ownerships that are not released yet.
        self._unfinished = 0
        self._done = Signal()
        # By the error to report, which is empty for a handoff.
        self._unreleased: dict[str, list[Json]] = {}
        self._releasing = Slots(1)

    def leave(self) -> None:
        """Asks for the release of every shard, including those that are granted later."""
        self._leaving = True
        for ownership in self._listed.values():
            ownership.release_requested._set()
        self._stop_if_done()

    def _stop_if_done(self) -> None:
        if self._leaving and self._left and not self._unfinished:
            self._done._set()

    async def run(self) -> None:
        """Returns once the worker has left and owns nothing, or the session has ended."""
        timer = self._engine.spawn(supervise(f"the deadline timer of {self._scope}", self._keep_deadline))
        try:
            await supervise(f"the shard sync of {self._scope}", self._sync, _MAX_RESTARTS)
        finally:
            timer.cancel()
            for ownership in self._listed.values():
                if not ownership.ended:
                    ownership.lose(ownership.error() or Lost("the ownership cannot be extended", "RENEWAL_FAILED"))

    async def _keep_deadline(self) -> None:
        while True:
            if now() >= self._deadline:
                for ownership in self._listed.values():
                    ownership.signal_loss()
            await wait_any(min(self._deadline if now() < self._deadline else math.inf, now() + CLOCK_INTERVAL))

    async def _sync(self) -> None:
        session, version, failures = self._session, "0", 0
        wait = min(session._ttl / 3, LONG_POLL)
        while not session.error() and not self._done.is_set():
            request = Request(
                "/v1/shards/sync",
                {**self._scope, "worker": self._worker, "version": version, "wait_ms": wire.millis("wait", wait)},
                deadline=math.inf,
                until=(session.period.ended, self._done),
                wait=wait,
                hedge_delay_max=session._ttl / 5,
                on_retry=skip_wait,
            )
            try:
                if not session.is_live():
                    await session.await_verdict(math.inf, self._done)
                    continue
                response = await self._engine.send(request)
            except Interrupted:
                continue
            except BatonError as error:
                session.note(error)
                if not is_transient(error):
                    raise
                log.info("cannot sync the shards of %s: %s", self._scope, error)
                await wait_any(now() + backoff(failures), session.ended)
                failures += 1
                continue
            version, failures = response.get("version", "0"), 0
            self._apply(response, request.sent + int(response.get("safe_ms", 0)) / 1000)
            self._left = not response.get("is_member")
            self._stop_if_done()

    def _apply(self, response: Json, deadline: float) -> None:
        self._deadline = max(self._deadline, deadline)
        if not response.get("unchanged"):
            listed = {(each["shard"], int(each["fencing_token"])): each for each in response.get("shards", ())}
            for key in self._listed.keys() - listed.keys():
                gone = self._listed.pop(key)
                if not gone.ended:
                    gone.lose(gone.error() or Lost("the server has revoked the ownership", "REVOKED"))
            for key, each in listed.items():
                if key not in self._listed:
                    self._listed[key] = Ownership(self._session, each, deadline)
                    self._unfinished += 1
                    self._on_grant(self._listed[key])
                if self._leaving or each.get("release_requested"):
                    self._listed[key].release_requested._set()
        for ownership in self._listed.values():
            ownership.extend(deadline)

    async def release(self, ownership: Ownership, error: str) -> None:
        """Ends an ownership once. Concurrent releases with one error share a call."""
        if ownership.is_released:
            return
        ownership.is_released = True
        ownership.end()
        # The server would refuse a lone surrogate.
        error = error[:_ERROR_MAX].encode(errors="replace").decode()
        self._unreleased.setdefault(error, []).append({"shard": ownership.shard, "fencing_token": str(ownership.token)})
        await self._releasing.acquire(math.inf)
        try:
            shards = self._unreleased.pop(error, [])
            if rest := shards[_RELEASE_BATCH:]:
                self._unreleased[error] = rest
            body: Json = {**self._scope, "shards": shards[:_RELEASE_BATCH]}
            if error:
                body["error"] = error
            await supervise(f"the shard release of {self._scope}", lambda: self._send_release(body, ownership))
        finally:
            self._releasing.release()
            self._unfinished -= 1
            self._stop_if_done()

    async def _send_release(self, body: Json, ownership: Ownership) -> None:
        """Waits for the cluster until the session is suspended or lost."""
        if not body["shards"]:
            return
        assert ownership.period is not None
        request = Request("/v1/shards/release", body, deadline=math.inf, until=(ownership.period.ended,))
        try:
            await self._engine.send(request)
        except (BatonError, Interrupted) as error:
            # An outage is not the worker's failure, and must not make the server delay the shard.
            if isinstance(error, Interrupted):
                body.pop("error", None)
            self._session.clean_up(request)
