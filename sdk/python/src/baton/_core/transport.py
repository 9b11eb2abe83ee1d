"""Failover, retries, login and connection pooling."""

import asyncio
import functools
import itertools
import json
import math
import os
import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from ..errors import BatonError, Closed, Denied, Invalid, OutcomeUnknown, QuotaExceeded, Unavailable, Unsupported
from . import batch, wire
from .batch import Batch, Batcher
from .config import Config, Endpoint
from .dial import Dialer, draw_rank
from .http import Address, Connection
from .log import log
from .timing import Expired, Interrupted, Signal, Slots, backoff, entropy, now, race, wait_any, wait_for_io
from .wire import Json

# The oldest cluster that this client supports.
_FLOOR_LEVEL = 22
_FLOOR_VERSION = "0.2.0"

CAPABILITIES = "/v1/capabilities"
ATTEMPT_TIMEOUT = 1.5
KEEPALIVE = 10.0
# The longest wait of one request. By default, Envoy ends a response after 15 s.
LONG_POLL = 10
_POOL_SIZE = 8
# The timeout of an attempt doubles at most this often.
_DOUBLINGS_MAX = 4
# Maximum number of attempts that a steady call has in flight.
_OVERLAP_MAX = 8
# A slow handshake after a failover means that many clients are reconnecting. Deferred streams then wait this many times
# as long.
_CONGESTION_FACTOR = 20
_CONGESTION_DELAY_MAX = 5.0
# Time for which calls are sent alone after a proxy has refused a batch.
_UNBATCHED_PERIOD = 60.0
# Upper bound of the random delay before a broken stream reopens.
_REOPEN_JITTER = 0.2
# A client returns to its preferred endpoint after one to three times this long without a failover.
_FAILBACK_DELAY = 15.0
_REQUIRE_LEADER = {"Grpc-Metadata-Hasleader": "true"}
_ENCODER = json.JSONEncoder(allow_nan=False, separators=(",", ":"))
_LOGIN = "/v3/auth/authenticate"
# The server accepts the expired token of a live session on these paths, so they do not wait for a login.
_RENEWALS = ("/v1/session/renew", "/v1/shards/sync")
_RETRYABLE = ("UNAVAILABLE", "OUTCOME_UNKNOWN", "OVERLOADED", "SUPERSEDED")
_WITHOUT_EFFECT = ("UNAVAILABLE", "OVERLOADED")
# The errors that can end a retry before a member looks up its request ID, and so say nothing about earlier attempts.
_BEFORE_DEDUPLICATION = (Closed, Denied, Invalid, QuotaExceeded, Unsupported)

_sequence = itertools.count()


@functools.lru_cache(maxsize=1)
def _id_prefix(pid: int, millisecond: int) -> str:
    """Cached, because `urandom` releases the GIL. A forked child or a restored VM snapshot has other arguments."""
    return os.urandom(16).hex()


def request_id() -> dict[str, str]:
    """Returns the header that makes the retries of a write idempotent."""
    return {batch.REQUEST_ID: f"{_id_prefix(os.getpid(), time.time_ns() // 1_000_000)}{next(_sequence):x}"}


def max_silence(keepalive: float = KEEPALIVE) -> float:
    """Returns how long a stream may go without a message before it counts as broken."""
    return 2 * keepalive + 1


class Pool:
    """Idle connections, and a limit on concurrent requests."""

    def __init__(self, size: float) -> None:
        self.slots = Slots(size)
        # When a member last responded to one of the pool's requests.
        self.responded = -math.inf
        # Calls in progress, including those between attempts.
        self.calls = 0
        self._idle: list[tuple[Endpoint, Connection]] = []

    def postpone(self, request: Request) -> float:
        """Updates and returns a call's deadline. The wait behind calls that are being served does not count."""
        if self.responded > request.queued:
            latest = math.inf if request.deadline is None else request.latest
            request.due = max(request.due, min(request.due + self.responded - request.queued, latest))
            request.queued = self.responded
        return request.due

    def dequeue(self, request: Request) -> None:
        """Records that a call has got its turn."""
        self.postpone(request)
        request.queued, request.began = math.inf, now()

    def take(self, endpoint: Endpoint) -> Connection | None:
        while self._idle:
            connected_to, connection = self._idle.pop()
            if connected_to == endpoint and connection.reusable:
                return connection
            connection.close()
        return None

    def put(self, endpoint: Endpoint, connection: Connection) -> None:
        if connection.reusable and len(self._idle) < _POOL_SIZE:
            self._idle.append((endpoint, connection))
        else:
            connection.close()

    def clear(self) -> None:
        while self._idle:
            self._idle.pop()[1].close()


@dataclass(eq=False)
class Request:
    """One call, with the state that its attempts share."""

    path: str
    body: Json = field(repr=False)
    headers: Mapping[str, str] = field(default_factory=dict)
    # Whether an unanswered attempt leaves the caller in doubt.
    write: bool = False
    # Default: after the command timeout.
    deadline: float | None = None
    # How far a backlog of other calls may postpone `deadline`. The default deadline has no such limit.
    latest: float = -math.inf
    # Signals that end the call with `Interrupted`.
    until: Sequence[Signal] = ()
    # Renewals and logins never queue behind other calls.
    urgent: bool = False
    # Keeps the call out of batches, which it could delay.
    may_block: bool = False
    # Time for which the server may hold back the response to a long poll.
    wait: float = 0
    # Whether retries send a `wait_ms` of 0, because the response extends a deadline that is approaching.
    waits_once: bool = False
    attempt_timeout: float = ATTEMPT_TIMEOUT
    # Starts an attempt after each `attempt_timeout`, and keeps the earlier ones open.
    steady: bool = False
    # How long each attempt waits for the current endpoint to serve another call first.
    deferral: float = 0
    # Called before each attempt is sent.
    on_send: Callable[[], object] | None = None
    # Called after each attempt that failed and will be retried.
    on_retry: Callable[[], object] | None = None
    # Called with each message of a stream, until it returns True.
    on_message: Callable[[Json], bool] | None = None
    # Called with the cause when a stream breaks, before it is reopened.
    on_break: Callable[[str], object] | None = None
    keepalive: float = KEEPALIVE
    # Number of attempts that were sent and may have taken effect.
    in_doubt: int = 0
    timeouts: int = 0
    # When the attempt that got the response was sent.
    sent: float = -math.inf
    # The address that the latest attempt used or was connecting to.
    address: Address | None = None
    # The batch that carries a steady attempt.
    carrier: Request | None = None
    # How long the latest new connection took to open.
    connecting: float = 0
    # The HTTP status of the latest response.
    status: int = 0
    encoded: bytes = field(default=b"", repr=False)
    # The current deadline.
    due: float = math.inf
    # Since when the current attempt has waited for its turn, and when it got it. Each is infinite at other times.
    queued: float = math.inf
    began: float = math.inf

    def note_send(self) -> None:
        if self.on_send:
            self.on_send()
        self.in_doubt += 1
        self.sent = now()

    def growth(self) -> float:
        """Returns the factor by which timeouts have grown.

        They start short to get past a silent member, and grow so that a slow cluster succeeds.
        """
        return 2.0 ** min(max(self.timeouts - 1, 0), _DOUBLINGS_MAX)


# The open attempts of a steady call, oldest first. Each has its own copy of the request.
_Attempts = dict["asyncio.Future[Json]", Request]


class _Refused(Exception):
    """An error response from a member."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class _Reopen(Exception):
    """A stream broke after it had delivered a message."""


class Transport:
    """Sends requests to one endpoint until it fails, then to the next, and later returns to the first."""

    def __init__(self, config: Config) -> None:
        self._config = config
        # Whether the session's latest renewal took longer than ATTEMPT_TIMEOUT.
        self.is_slow = False
        # Fires once the cluster has passed `_check_floor`.
        self.meets_floor = Signal()
        # One for each endpoint, so that a hung check does not delay calls that have failed over.
        self._checking_floor = {endpoint: Slots(1) for endpoint in config.endpoints}
        self._dialer = Dialer(config)
        self._short, self._long, self._urgent = Pool(_POOL_SIZE), Pool(math.inf), Pool(math.inf)
        self._batchers = {(path, steady): Batcher() for path in batch.PATHS for steady in (False, True)}
        self._unbatched_until = -math.inf
        self._endpoints = sorted(config.endpoints, key=lambda _: draw_rank(config))
        self._index = 0
        self._failback: asyncio.Future[None] | None = None
        # Fires at the next failback.
        self._moved = Signal()
        # Fires when the client leaves the current endpoint.
        self._left = Signal()
        # Set while the current endpoint has served a call since the last failover.
        self._proven = Signal()
        # When deferred streams may open on the current endpoint.
        self._settled = -math.inf
        self._has_failed_over = False
        self._failures: dict[Endpoint, str] = {}
        # Whether any endpoint has served a call under /v1/. After that, a bare 404 comes from a proxy.
        self._served = False
        # None until the first login, and empty if none is needed.
        self._token: str | None = None if config.user else config.token
        # The most recent token, until the server rejects it for a renewal.
        self._renewal_token: str | None = None
        self._login = Slots(1)
        self._closed = Signal()

    @property
    def closed(self) -> bool:
        return self._closed.is_set()

    def close(self) -> None:
        self._closed._set()
        self._drop_idle()

    async def wait_closed(self) -> None:
        if self._failback:
            await wait_any(math.inf, self._failback)
        # Aborted connections close their sockets in later turns of the loop.
        for _ in range(3):
            await asyncio.sleep(0)

    def has_served_since(self, time: float) -> bool:
        return any(pool.responded >= time for pool in (self._short, self._long, self._urgent))

    def has_short_calls(self) -> bool:
        """Returns whether any call other than a long poll or a stream is in progress."""
        return bool(self._short.calls or self._urgent.calls)

    def describe_failures(self) -> str:
        return "; ".join(f"{each}: {self._failures.get(each, 'no response')}" for each in self._config.endpoints)

    async def send(self, request: Request) -> Json:
        """Returns the response, or the last message of a stream. A stream that breaks is reopened indefinitely."""
        if self._closed.is_set():
            raise Closed("the client is closed")
        try:
            request.encoded = _ENCODER.encode(request.body).encode()
        except (TypeError, ValueError) as error:
            raise Invalid(f"invalid argument for {request.path}: {error}") from None
        pool = self._urgent if request.urgent else self._long if request.wait or request.on_message else self._short
        pool.calls += 1
        attempts: _Attempts = {}
        usual_timeout = request.attempt_timeout
        try:
            return await self._retry(request, pool, attempts)
        except Interrupted:
            if not self._closed.is_set():
                raise
            if request.write and request.in_doubt:
                raise OutcomeUnknown(f"the client was closed during {request.path}") from None
            raise Closed("the client is closed") from None
        except _BEFORE_DEDUPLICATION as error:
            if request.write and request.in_doubt:
                message = f"{request.path} may have taken effect, and its retry has failed: {error}"
                raise OutcomeUnknown(message, error.reason) from None
            raise
        finally:
            request.attempt_timeout = usual_timeout
            pool.calls -= 1
            if cancelled := [task for task in attempts if task.cancel()]:
                await asyncio.wait(cancelled)

    async def _retry(self, request: Request, pool: Pool, attempts: _Attempts) -> Json:
        """Runs in the caller's task, so each wait must end at the signals in `stops`."""
        stops = (self._closed, *request.until)
        request.due = now() + self._config.command_timeout if request.deadline is None else request.deadline
        endpoints = self._endpoints
        tried: set[Endpoint] = set()
        hopeless: set[Endpoint] = set()
        rounds, reason = 0, ""
        adapts = request.attempt_timeout == ATTEMPT_TIMEOUT and request.path not in _RENEWALS
        needs_floor = request.path.startswith("/v1/") and request.path != CAPABILITIES
        while True:
            if any(map(Signal.is_set, stops)):
                raise Interrupted
            if now() >= request.due:
                break
            if request.deferral and not await race(self._defer(request), math.inf, *stops):
                continue
            is_check = needs_floor and not self.meets_floor.is_set()
            token = "" if is_check or request.path == _LOGIN else self._token
            if token is None and (token := await race(self._authorize(request), math.inf, *stops)) is None:
                break
            endpoint, left = endpoints[self._index], self._left
            if adapts:
                # Otherwise every call would fail over, which keeps the watch closed.
                request.attempt_timeout = ATTEMPT_TIMEOUT * (2 if self.is_slow else 1)
            try:
                if is_check:
                    await self._check_floor(request, pool, endpoint, left)
                    continue
                send = functools.partial(self._overlap, attempts) if request.steady else self._attempt_in_turn
                response = await send(request, token, pool, endpoint, left)
            except _Reopen as broken:
                if request.on_break:
                    request.on_break(str(broken))
                request.due, request.timeouts = math.inf, 0
                rounds = rounds + 1 if now() - request.began < 1 else 0
                await wait_any(now() + entropy.uniform(0, _REOPEN_JITTER), *stops)
            except Interrupted:
                continue
            except Expired:
                request.timeouts += 1
                # An attempt that had only the last moments of its call says nothing about the endpoint.
                conclusive = min(request.attempt_timeout, self._config.command_timeout / 2)
                if now() < request.due or now() - request.began >= conclusive:
                    self._leave(endpoint, request.address, left, "timed out")
            except OSError as error:
                self._leave(endpoint, request.address, left, _describe(error))
                if isinstance(error, ssl.SSLCertVerificationError):
                    hopeless.add(endpoint)
            except _Refused as refusal:
                reason, message = refusal.reason, str(refusal)
                verdict = wire.error_for(reason, message)
                if not is_check and (verdict or reason in _WITHOUT_EFFECT):
                    request.in_doubt -= 1
                if reason in ("UNAUTHENTICATED", "AUTH_NOT_ENABLED") and self._forget_token(request, token, reason):
                    self._failures[endpoint] = message
                elif reason == "UNSUPPORTED":
                    hopeless.add(endpoint)
                    self._leave(endpoint, request.address, left, message)
                elif verdict:
                    self._note_response(request, pool, left)
                    raise verdict from None
                elif reason in ("OVERLOADED", "SUPERSEDED"):
                    self._failures[endpoint] = message
                    tried.add(endpoint)
                else:
                    self._leave(endpoint, request.address, left, message)
                    if reason not in _RETRYABLE and not is_check:
                        raise (OutcomeUnknown if request.write else BatonError)(message, reason) from None
            else:
                self._failures.pop(endpoint, None)
                self._note_response(request, pool, left)
                return response
            finally:
                if request.waits_once and request.wait and not is_check:
                    request.wait, request.encoded = 0, json.dumps({**request.body, "wait_ms": 0}).encode()
            if len(hopeless) == len(endpoints):
                break
            if request.on_retry:
                request.on_retry()
            if endpoints[self._index] in tried:
                tried.clear()
                delay = backoff(rounds, min(request.attempt_timeout / 2, 1))
                await wait_any(min(request.due, now() + delay), *stops, *attempts)
                rounds += 1
            else:
                tried.add(endpoint)
        if request.write and request.in_doubt:
            raise OutcomeUnknown(f"{request.path} may have taken effect: {self.describe_failures()}", reason)
        kind = Unsupported if reason == "UNSUPPORTED" and len(hopeless) == len(endpoints) else Unavailable
        raise kind(f"no endpoint served {request.path}: {self.describe_failures()}", reason)

    async def _check_floor(self, call: Request, pool: Pool, endpoint: Endpoint, left: Signal) -> None:
        """Makes one attempt to confirm that the cluster is new enough. Concurrent calls share it.

        An older member can ignore a field, such as the filter of a purge. The check has the call's
        deadline and retries, but a request of its own, so it cannot put the call in doubt.
        """
        call.began, call.address = now(), None
        check = Request(CAPABILITIES, {}, until=call.until, encoded=b"{}", due=call.due)
        check.attempt_timeout, check.timeouts = call.attempt_timeout, call.timeouts
        turn, ends = self._checking_floor[endpoint], (self.meets_floor, self._closed, *call.until)
        if not await turn.acquire(min(call.due, now() + call.growth() * call.attempt_timeout), *ends):
            raise Interrupted if any(map(Signal.is_set, ends)) else Expired
        try:
            if self.meets_floor.is_set() or endpoint != self._endpoints[self._index]:
                raise Interrupted
            _require_floor(await self._attempt(check, "", pool, endpoint, left))
            self.meets_floor._set()
        finally:
            call.address, call.connecting = check.address, check.connecting
            turn.release()

    async def _defer(self, request: Request) -> bool:
        """Lets renewals reconnect first. Returns whether a deferred stream may open now."""
        if not await wait_any(min(request.due, now() + request.deferral), self._proven):
            return not self._urgent.calls
        return not await wait_any(self._settled, self._left)

    async def _overlap(
        self, attempts: _Attempts, request: Request, token: str, pool: Pool, endpoint: Endpoint, left: Signal
    ) -> Json:
        """Makes an attempt that stays open after its timeout. A response to any open attempt counts."""
        newest = None
        while True:
            for task in [task for task in attempts if task.done()]:
                attempt, error = attempts.pop(task), task.exception()
                # An earlier attempt has already counted as a failure of its endpoint.
                if attempt is newest or not error or (isinstance(error, _Refused) and wire.error_for(error.reason, "")):
                    request.sent, request.connecting = attempt.sent, attempt.connecting
                    return task.result()
            if not newest:
                if len(attempts) == _OVERLAP_MAX:
                    del attempts[oldest := next(iter(attempts))]
                    oldest.cancel()
                request.in_doubt += 1
                newest = replace(request, timeouts=_DOUBLINGS_MAX + 1, began=math.inf, carrier=None)
                task = asyncio.ensure_future(self._attempt_in_turn(newest, token, pool, endpoint, left))
                task.add_done_callback(lambda task: task.cancelled() or task.exception())
                attempts[task] = newest
            elif now() >= newest.began + request.attempt_timeout:
                raise Expired
            # Each attempt ends by itself at the call's deadline and signals.
            await wait_for_io(min(newest.began, now()) + request.attempt_timeout, *attempts)
            request.due, request.began = newest.due, newest.began
            request.address = (newest.carrier or newest).address

    async def _attempt_in_turn(
        self, request: Request, token: str, pool: Pool, endpoint: Endpoint, left: Signal
    ) -> Json:
        """Makes one attempt, in a batch if the path has other calls. After `Interrupted`, the call may try again."""
        request.queued, request.began = now(), math.inf
        batcher = self._batchers.get((request.path, request.steady))
        if not batcher or request.queued < self._unbatched_until or not batch.fits(request):
            return await self._attempt_alone(request, token, pool, endpoint, left)
        batcher.calls += 1
        try:
            if batcher.calls == 1:
                return await self._attempt_alone(request, token, pool, endpoint, left)
            joined = batcher.join(request, (token, left), lambda full: self._send_batch(full, token, endpoint, left))
            return await self._await_batch(request, joined)
        finally:
            batcher.calls -= 1

    async def _attempt_alone(self, request: Request, token: str, pool: Pool, endpoint: Endpoint, left: Signal) -> Json:
        if not await pool.slots.acquire(lambda: pool.postpone(request), self._closed, *request.until):
            raise Interrupted
        release = pool.slots.release_within(request.attempt_timeout) if request.steady else pool.slots.release
        try:
            pool.dequeue(request)
            if left is not self._left:
                raise Interrupted
            return await self._attempt(request, token, pool, endpoint, left)
        finally:
            release()

    async def _await_batch(self, request: Request, joined: Batch) -> Json:
        """Returns one call's result. If the call ends first, the batch goes on for its other calls."""
        task = joined.task
        try:
            while not await wait_for_io(request.due, joined.ended, self._closed, *request.until):
                if now() >= self._short.postpone(request):
                    raise Expired
        finally:
            position = joined.calls.pop(request)
            if joined.request:
                request.address, request.connecting = joined.request.address, joined.request.connecting
            if not joined.calls and task.cancel():
                await wait_any(math.inf, task)
        if not task.done() or task.cancelled():
            raise Interrupted
        if position is None:
            return task.result()
        results = task.result().get("results")
        if not isinstance(results, list) or position >= len(results) or not isinstance(results[position], dict):
            raise ConnectionError("the response to a batch lacks a result")
        return _unwrap(results[position])

    async def _send_batch(self, full: Batch, token: str, endpoint: Endpoint, left: Signal) -> Json:
        request = full.request = Request("", {}, timeouts=max(call.timeouts for call in full.calls))
        request.attempt_timeout = max(call.attempt_timeout for call in full.calls)
        request.on_send = lambda: full.encode(request)
        for call in full.calls:
            self._short.dequeue(call)
            call.carrier = request if call.steady else None
        if left is not self._left or now() < self._unbatched_until:
            raise Interrupted
        try:
            return await self._attempt(request, token, self._short, endpoint, left)
        except (OSError, _Refused) as error:
            if request.status not in batch.REFUSALS or not request.path.endswith("/batch"):
                raise
            self._unbatched_until = now() + _UNBATCHED_PERIOD
            # Otherwise the response is from a proxy, which may have tried a member first.
            if isinstance(error, _Refused):
                for call in full.calls:
                    call.in_doubt -= 1
            raise Interrupted from None

    async def _attempt(self, request: Request, token: str, pool: Pool, endpoint: Endpoint, left: Signal) -> Json:
        deadline, stops, moved = request.due, (self._closed, *request.until), self._moved
        # A failback moves only the session's stream. Other streams stay, so that their views remain current.
        if request.deferral:
            stops += (moved,)
        growth = request.growth()
        breakers = (*stops, left) if pool is self._long else stops
        # The calls that wait for a login then find its connection open.
        if request.path == _LOGIN:
            pool = self._short
        connection = None if request.on_message else pool.take(endpoint)
        while True:
            reused = connection is not None
            request.address = connection.address if connection else None
            if connection is None:
                timeout = growth * self._config.dial_timeout
                if request.attempt_timeout < ATTEMPT_TIMEOUT:
                    timeout = min(timeout, growth * request.attempt_timeout)
                connection = await self._connect(request, endpoint, min(deadline, now() + timeout), breakers)
            try:
                limit = min(deadline, now() + request.wait + growth * request.attempt_timeout)
                response = await connection.run(_exchange(connection, request, token, self._served), limit, *breakers)
                self._served = self._served or request.path.startswith("/v1/")
                if request.on_message:
                    stream = _consume(connection, response, request.on_message, request.keepalive, left)
                    return await race(stream, math.inf, *stops)
                return response
            except OSError:
                # The peer may close an idle connection at any time, which is not a failure of the endpoint.
                if not reused or connection.has_responded:
                    raise
            finally:
                if request.on_message or self._closed.is_set() or moved.is_set():
                    connection.close()
                else:
                    pool.put(endpoint, connection)
            connection = None

    async def _connect(
        self, request: Request, endpoint: Endpoint, deadline: float, breakers: Sequence[Signal]
    ) -> Connection:
        opened: list[Connection] = []
        began = now()

        async def dial() -> None:
            opened.append(await self._dialer.connect(endpoint, lambda address: setattr(request, "address", address)))

        try:
            await race(dial(), deadline, *breakers)
        except asyncio.CancelledError:
            for connection in opened:
                connection.close()
            raise
        request.connecting = now() - began
        return opened[0]

    def _note_response(self, request: Request, pool: Pool, left: Signal) -> None:
        pool.responded = now()
        if left is self._left and not self._proven.is_set():
            if self._has_failed_over:
                self._settled = now() + min(_CONGESTION_FACTOR * request.connecting, _CONGESTION_DELAY_MAX)
            self._proven._set()

    def _leave(self, endpoint: Endpoint, address: Address | None, left: Signal, failure: str) -> None:
        """Records a failure and moves to the next endpoint, unless another call has already done so."""
        self._failures[endpoint] = failure
        if address:
            self._dialer.mark_failed(endpoint, address)
        if left is self._left:
            log.info("endpoint %s failed: %s", endpoint, failure)
            self._index = (self._index + 1) % len(self._config.endpoints)
            self._left = Signal()
            self._has_failed_over = True
            self._proven._clear()
            self._drop_idle()
            left._set()
            if not self._failback or self._failback.done():
                self._failback = asyncio.ensure_future(self._fail_back())

    async def _fail_back(self) -> None:
        """Returns to the preferred endpoint once it serves, or a rolling restart would leave its last member idle."""
        preferred = self._endpoints[0]
        while not self._closed.is_set():
            left = self._left
            if await wait_any(now() + _FAILBACK_DELAY * entropy.uniform(1, 3), left, self._closed):
                continue
            if await self._probe(preferred) and left is self._left:
                self._failures.pop(preferred, None)
                self._moved._set()
                self._index, self._left, self._moved = 0, Signal(), Signal()
                # The next failover also breaks off the calls that stay behind.
                self._left._subscribe(left._set)
                self._drop_idle()
                return

    async def _probe(self, endpoint: Endpoint) -> bool:
        """Returns whether an endpoint's preferred address serves a linearizable read on a new connection."""
        body = {"key": wire.encode("key", "health"), "count_only": True}
        request, pool = Request("/v3/kv/range", body, _REQUIRE_LEADER, encoded=json.dumps(body).encode()), Pool(1)
        self._dialer.forget_failures(endpoint)
        try:
            await self._attempt(request, self._token or "", pool, endpoint, self._left)
        except (OSError, Expired, Interrupted, Invalid, _Refused) as error:
            # A refusal such as a missing permission comes from a working member.
            if not isinstance(error, _Refused) or error.reason in _RETRYABLE:
                if request.address:
                    self._dialer.mark_failed(endpoint, request.address)
                return False
        finally:
            pool.clear()
        return not (request.address and self._dialer.has_skipped(endpoint, request.address))

    def _drop_idle(self) -> None:
        for pool in (self._short, self._long, self._urgent):
            pool.clear()

    async def _authorize(self, request: Request) -> str | None:
        """Returns the token for the next attempt, or None if no login succeeded before the deadline."""
        deadline = request.due
        if self._token is None and self._renewal_token and request.path in _RENEWALS:
            return self._renewal_token
        if self._token is None and await self._login.acquire(deadline):
            try:
                if self._token is None:
                    credentials = {"name": self._config.user, "password": self._config.password}
                    response = await self.send(Request(_LOGIN, credentials, deadline=deadline, urgent=True))
                    self._token = self._renewal_token = str(response.get("token", ""))
            except Denied as error:
                if error.reason != "AUTH_NOT_ENABLED":
                    raise
                self._token = ""
            except Unavailable:
                return None
            finally:
                self._login.release()
        return self._token

    def _forget_token(self, request: Request, token: str, reason: str) -> bool:
        """Drops a rejected token. Returns whether a retry can succeed."""
        if request.path == _LOGIN or not (self._config.user or (token and reason == "AUTH_NOT_ENABLED")):
            return False
        if self._renewal_token == token and request.path in _RENEWALS:
            self._renewal_token = None
        if self._token == token:
            self._token = None if self._config.user else ""
        return True


def _require_floor(capabilities: Json) -> None:
    version, level = capabilities.get("version"), capabilities.get("feature_level", 0)
    if not version or not isinstance(level, int):
        raise ConnectionError(f"the response to {CAPABILITIES} is not from Baton")
    if level < _FLOOR_LEVEL:
        raise Unsupported(
            f"this client needs Baton {_FLOOR_VERSION} or later, but the cluster runs "
            f"{capabilities.get('cluster_version') or version}: upgrade all members first"
        )


async def _exchange(connection: Connection, request: Request, token: str, served: bool) -> Json:
    """Sends one attempt and returns its response, or the first message of its stream."""
    request.note_send()
    native = request.path.startswith("/v1/")
    headers = {**request.headers, **({"Authorization": token} if token else {})}
    if request.on_message:
        headers.update(_REQUIRE_LEADER)
    await connection.post(request.path + ("?fieldValidation=Strict" if native else ""), headers, request.encoded)
    request.status = connection.status
    if connection.status == 200:
        return _unwrap(await connection.read_message()) if request.on_message else await connection.read_body()
    error = await connection.read_body()
    if isinstance(error.get("error"), dict):
        error = error["error"]
    failure = _refusal(error, f"HTTP status {connection.status}")
    if isinstance(failure, _Refused):
        raise failure
    if connection.status == 404 and native and not served:
        raise _Refused("UNSUPPORTED", f"the server does not serve {request.path}; check that it is a Baton member")
    if connection.status == 413:
        # A retry would fail too, and an acknowledgement would be retried for as long as the session lives.
        raise _Refused(
            "INVALID_ARGUMENT",
            f"a proxy refused the request to {request.path} as too large (HTTP status 413); "
            "send less data, or raise the proxy's limit, such as nginx's client_max_body_size",
        )
    raise failure


def _unwrap(message: Json) -> Json:
    result, error = message.get("result"), message.get("error")
    if isinstance(result, dict):
        return result
    raise _refusal(error if isinstance(error, dict) else {}, "the response has neither a result nor an error reason")


def _refusal(error: Json, otherwise: str) -> Exception:
    """Returns a member's refusal, or else a connection error. A proxy's JSON can look similar."""
    code, reason = error.get("code"), error.get("reason")
    if not reason or not isinstance(code, int) or not 0 < code <= 16:
        return ConnectionError(otherwise)
    return _Refused(str(reason), str(error.get("message", "")))


async def _consume(
    connection: Connection, message: Json, on_message: Callable[[Json], bool], keepalive: float, left: Signal
) -> Json:
    try:
        while not on_message(message):
            message = _unwrap(await connection.run(connection.read_message(), now() + max_silence(keepalive), left))
    except Expired:
        raise _Reopen("the stream's keepalives stopped") from None
    except Interrupted:
        raise _Reopen("the client failed over") from None
    except (OSError, _Refused) as error:
        # If the cause persists, the next attempt reports it.
        raise _Reopen(error) from None
    return message


def _describe(error: OSError) -> str:
    if isinstance(error, ssl.SSLError) or not error.errno:
        return str(error) or type(error).__name__
    return os.strerror(error.errno)
