"""Retries, failover and login."""

import asyncio
import functools
import itertools
import json
import math
import os
import random
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from ..errors import BatonError, Closed, Denied, Invalid, Lost, OutcomeUnknown, QuotaExceeded, Unavailable, Unsupported
from . import batch, hedge, shortcut, wire
from .batch import Batch, Batcher
from .config import Config
from .dial import Dialer, Member
from .hedge import Hedges
from .log import log
from .route import REQUIRE_LEADER, Attempt, Route, unwrap
from .timing import Expired, Interrupted, Signal, Slots, backoff, entropy, now, wait_any, wait_for_io
from .wire import Json

# The oldest cluster that this client supports.
_FLOOR_LEVEL = 22
_FLOOR_VERSION = "0.2.0"

CAPABILITIES = "/v1/capabilities"
KEEPALIVE = 10.0
# The longest wait of one request. By default, Envoy ends a response after 15 s.
LONG_POLL = 10
# Upper bound of the random delay before a broken stream reopens.
REOPEN_JITTER = 0.2
_SHORT_CALLS_MAX = 8
# Time for which calls are sent alone after a proxy has refused a batch.
_UNBATCHED_PERIOD = 60.0
# A client returns to its preferred endpoint after one to three times this long without a failover.
_FAILBACK_DELAY = 15.0
_ENCODER = json.JSONEncoder(allow_nan=False, separators=(",", ":"))
_LOGIN = "/v3/auth/authenticate"
# The server accepts the expired token of a live session on these paths, so they do not wait for a login.
_RENEWALS = ("/v1/session/renew", "/v1/shards/sync")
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


def skip_wait(request: Request) -> None:
    """The `on_retry` of a long poll whose response is due by a deadline that is approaching."""
    request.wait, request.body = 0, {**request.body, "wait_ms": 0}


@dataclass(eq=False, slots=True)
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
    # The session's own calls never queue behind others.
    urgent: bool = False
    # Keeps the call out of batches, which it could delay, and at the client's endpoint.
    may_block: bool = False
    # Nobody waits for the call, so it never moves the client.
    is_cleanup: bool = False
    # Makes one attempt without hedges, which a failback also ends.
    is_session_stream: bool = False
    # Time for which the server may hold back the response to a long poll.
    wait: float = 0
    # Set for a call that extends a deadline. Such a call announces its hedge delay.
    hedge_delay_max: float = math.inf
    # Postpones the first hedge.
    first_hedge_delay: float = 0
    # Set for a renewal, whose later hedges must reach all endpoints before then.
    session_deadline: float = -math.inf
    # Called before each attempt is sent.
    on_send: Callable[[], object] | None = None
    # Called before each attempt but the first, including hedges. It may replace the body.
    on_retry: Callable[[Request], object] | None = None
    # Called with each message of a stream, until it returns True.
    on_message: Callable[[Json], bool] | None = None
    # Called with the cause when a stream breaks, before it is reopened.
    on_break: Callable[[str], object] | None = None
    keepalive: float = KEEPALIVE
    # Number of attempts that were sent and may have taken effect.
    in_doubt: int = 0
    # When the successful attempt was sent.
    sent: float = -math.inf
    encoded: bytes = field(default=b"", repr=False)
    # Each lane has its own connections.
    lane: Literal["short", "renewal", "poll", "stream"] = "short"
    hedge_delay: float = 0
    # The current deadline.
    due: float = math.inf
    # Since when the current attempt has waited for its turn. Infinite at other times.
    queued: float = math.inf

    def encode(self) -> Request:
        try:
            self.encoded = _ENCODER.encode(self.body).encode()
        except (TypeError, ValueError) as error:
            raise Invalid(f"invalid argument for {self.path}: {error}") from None
        return self

    def prepare_retry(self) -> None:
        body = self.body
        if self.on_retry:
            self.on_retry(self)
        if self.body is not body:
            self.encode()

    def note_refusal(self, error: BatonError) -> None:
        if wire.is_refusal(error) or error.reason in _WITHOUT_EFFECT:
            self.in_doubt -= 1

    def may_move(self, failed: Attempt) -> bool:
        """A proxy can refuse or cut a stream, and still serve all other calls."""
        is_from_proxy = failed.status and not (failed.error and failed.error.reason)
        return not (self.is_cleanup or (self.on_message and is_from_proxy))


class Transport:
    """Sends requests to one endpoint until it fails, then to the next, and later returns to the first."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.meets_floor = False
        self._dialer = Dialer(config)
        # Unlike `entropy`, it keeps the GIL. A forked child has a transport of its own.
        self._random = random.Random()
        # The calls in progress in each lane, including those between attempts.
        self.calls = {"short": 0, "renewal": 0, "poll": 0, "stream": 0}
        self._slots = Slots(_SHORT_CALLS_MAX)
        # When a short call last got a final response.
        self._responded = -math.inf
        self._batchers = {path: Batcher() for path in batch.PATHS}
        self._unbatched_until = -math.inf
        self.members = self._dialer.members
        self.route = Route(self._dialer, self.members[0])
        self._shortcuts = shortcut.Shortcuts(self._dialer)
        self._tasks: set[asyncio.Task[None]] = set()
        # None until the first login, and empty if none is needed.
        self._token: str | None = None if config.user else config.token
        # The most recent token, until the server rejects it for a renewal.
        self._renewal_token: str | None = None
        self._closed = Signal()

    @property
    def closed(self) -> bool:
        return self._closed.is_set()

    def close(self) -> None:
        self._closed._set()
        self.route.retire()
        self._shortcuts.close()

    async def wait_closed(self) -> None:
        while self._tasks:
            await asyncio.wait(self._tasks)
        # Aborted connections close their sockets in later turns of the loop.
        for _ in range(3):
            await asyncio.sleep(0)

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self._tasks.add(task := asyncio.ensure_future(work))
        task.add_done_callback(self._tasks.discard)
        return task

    def has_short_calls(self) -> bool:
        """Returns whether any call other than a long poll or a stream is in progress."""
        return bool(self.calls["short"] or self.calls["renewal"])

    def describe_failures(self) -> str:
        return "; ".join(f"{each.endpoint}: {each.failure}" for each in self.members)

    async def send(self, request: Request) -> Json:
        """Returns the response, or the last message of a stream. A stream that breaks is reopened indefinitely."""
        if self._closed.is_set():
            raise Closed("the client is closed")
        request.encode()
        if request.on_message or request.wait:
            request.lane = "stream" if request.on_message else "poll"
        request.due = now() + self._config.command_timeout if request.deadline is None else request.deadline
        self.calls[request.lane] += 1
        try:
            return await self._retry(request)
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
            self.calls[request.lane] -= 1

    async def _retry(self, request: Request) -> Json:
        """Runs in the caller's task, so each wait must end at the signals in `stops`."""
        stops = (self._closed, *request.until)
        hopeless: set[Member] = set()
        outages, rounds, reason = 0, 0, ""
        for number in itertools.count():
            if any(map(Signal.is_set, stops)) or (number and request.is_session_stream):
                raise Interrupted
            if now() >= request.due:
                break
            if number:
                request.prepare_retry()
            half = max((request.due - request.wait - now()) / 2, hedge.SHORTEST_DELAY)
            delay = self._random.uniform(*hedge.DELAYS) + len(request.encoded) // hedge.UPLOAD_RATE
            request.hedge_delay = min(delay, half, request.hedge_delay_max)
            try:
                attempt = await self._send_in_turn(request, stops)
            except Interrupted:
                continue
            except Expired:
                break
            if not (error := attempt.error):
                request.sent = attempt.sent
                if not attempt.stream or await self._consume(request, attempt, stops):
                    return attempt.message
                request.due, rounds = math.inf, rounds + 1 if now() - attempt.sent < 1 else 0
                await wait_any(now() + backoff(rounds) + entropy.uniform(0, REOPEN_JITTER), *stops)
                continue
            if attempt.route.is_shortcut and (not attempt.is_final() or error.reason == "UNAUTHENTICATED"):
                self._shortcuts.shun(attempt.route)
                continue
            # An unknown reason ends the call, but may be a fault of the member.
            is_unknown = type(error) is BatonError and not wire.is_refusal(error)
            if (attempt.is_outage() or is_unknown) and request.may_move(attempt):
                self.fail_over(attempt.route)
            if is_unknown and request.write and request.in_doubt:
                raise OutcomeUnknown(str(error), error.reason)
            if attempt.is_final() and not self._forget_token(request, attempt.token, error.reason):
                raise error
            reason, outages = error.reason or reason, outages + attempt.is_outage()
            if attempt.is_untrusted or error.reason == "UNSUPPORTED":
                hopeless.add(attempt.route.member)
            if len(hopeless) == len(self.members) or request.is_session_stream:
                break
            if not attempt.is_outage() or outages % len(self.members) == 0:
                await wait_any(min(request.due, now() + backoff(rounds, request.hedge_delay / 2)), *stops)
                rounds += 1
        if request.write and request.in_doubt:
            raise OutcomeUnknown(f"{request.path} may have taken effect: {self.describe_failures()}", reason)
        kind = Unsupported if reason == "UNSUPPORTED" and len(hopeless) == len(self.members) else Unavailable
        raise kind(f"no endpoint served {request.path}: {self.describe_failures()}", reason)

    async def _consume(self, request: Request, attempt: Attempt, stops: Sequence[Signal]) -> bool:
        """Passes on the messages of a stream. Returns False if it breaks first."""
        stream, breakers = attempt.stream, _breakers(request, attempt.route, stops)
        assert stream is not None
        assert request.on_message is not None
        try:
            while not request.on_message(attempt.message):
                try:
                    message = await stream.run(stream.read_message(), now() + max_silence(request.keepalive), *breakers)
                    attempt.message = unwrap(message)
                    continue
                except Expired:
                    cause = "the stream's keepalives stopped"
                except Interrupted:
                    cause = "the client failed over"
                except (OSError, BatonError) as error:
                    # An idle session would reopen its stream only after the next renewal.
                    if request.is_session_stream and isinstance(error, Lost):
                        raise
                    # Any other cause is for the next attempt to find, if it persists.
                    cause = str(error)
                    if isinstance(error, Unavailable) and error.reason == "UNAVAILABLE":
                        attempt.route.member.failure = cause
                        self.fail_over(attempt.route)
                if request.is_session_stream or any(map(Signal.is_set, stops)):
                    raise Interrupted
                if request.on_break:
                    request.on_break(cause)
                return False
            return True
        finally:
            stream.close()

    def _postpone(self, request: Request) -> float:
        """Updates and returns a call's deadline. The wait behind calls that are being served does not count."""
        if self._responded > request.queued:
            latest = math.inf if request.deadline is None else request.latest
            request.due = max(request.due, min(request.due + self._responded - request.queued, latest))
            request.queued = self._responded
        return request.due

    def _dequeue(self, request: Request) -> None:
        self._postpone(request)
        request.queued = math.inf

    async def _send_in_turn(self, request: Request, stops: Sequence[Signal]) -> Attempt:
        """Sends a call, in a batch if its path has other calls. After `Interrupted`, the call may try again."""
        if request.urgent or request.lane != "short":
            return await self._send_hedged(request, stops)
        request.queued = now()
        batcher = self._batchers.get(request.path)
        if not batcher or request.queued < self._unbatched_until or not batch.fits(request):
            return await self._send_alone(request, stops)
        batcher.calls += 1
        try:
            if batcher.calls == 1:
                return await self._send_alone(request, stops)
            return await self._await_batch(request, batcher.join(request, self._send_batch), stops)
        finally:
            batcher.calls -= 1

    async def _send_alone(self, request: Request, stops: Sequence[Signal]) -> Attempt:
        if not await self._slots.acquire(lambda: self._postpone(request), *stops):
            raise Interrupted
        try:
            self._dequeue(request)
            return await self._send_hedged(request, stops)
        finally:
            self._slots.release()

    async def _await_batch(self, request: Request, joined: Batch, stops: Sequence[Signal]) -> Attempt:
        """Returns one call's result. If the call ends first, the batch goes on for its other calls."""
        task = joined.task
        try:
            while not await wait_for_io(request.due, joined.ended, *stops):
                if now() >= self._postpone(request):
                    raise Expired
        finally:
            position = joined.leave(request)
            if not joined.calls and task.cancel():
                await wait_any(math.inf, task)
        if not task.done() or task.cancelled():
            raise Interrupted
        attempt = task.result()
        if position is None or attempt.error:
            return attempt
        results = attempt.message.get("results")
        result = results[position] if isinstance(results, list) and position < len(results) else None
        own = Attempt(attempt.route, attempt.deadline, (), 0, attempt.token, attempt.sent, attempt.status)
        try:
            own.message = unwrap(result if isinstance(result, dict) else {})
        except BatonError as error:
            request.note_refusal(error)
            if isinstance(error, Unavailable):
                attempt.route.note_failure(error)
            own.error = error
        return own

    async def _send_batch(self, full: Batch) -> Attempt:
        first = next(iter(full.calls))
        request = full.request = Request(first.path, {}, on_send=full.encode, hedge_delay=first.hedge_delay)
        for call in full.calls:
            self._dequeue(call)
        if now() < self._unbatched_until:
            raise Interrupted
        attempt = await self._send_hedged(request, (self._closed,))
        if attempt.status in batch.REFUSALS and request.path != first.path:
            self._unbatched_until = now() + _UNBATCHED_PERIOD
            raise Interrupted
        return attempt

    async def _send_hedged(self, request: Request, stops: Sequence[Signal]) -> Attempt:
        """Returns the first attempt with a final response, or else the failed attempt at the client's endpoint."""
        # A login would outlast the timeout of a shortcut.
        if self._token is not None and (leader := self._shortcuts.route_for(request, self.route)):
            return await self._send_to_leader(request, leader, stops)
        route, delay = self.route, max(request.hedge_delay, request.first_hedge_delay)
        hedges = Hedges(self, request, route, math.inf if request.is_session_stream else delay)
        first = Attempt(route, request.due, (hedges.won, *_breakers(request, route, stops)), delay)
        try:
            await self.attempt(request, first)
            if first.is_outage() and not (request.may_move(first) or request.is_session_stream or hedges.winner):
                # The client stays where it is, so only hedges can reach the other endpoints.
                hedges.schedule(0)
                await wait_any(request.due, route.retired, *first.stops)
        except BaseException as error:
            if not (hedges.winner and isinstance(error, (Interrupted, Expired))):
                if hedges.winner and hedges.winner.stream:
                    hedges.winner.stream.close()
                raise
        finally:
            hedges.cancel()
        if hedges.winner and first.stream:
            first.stream.close()
        return hedges.winner or first

    async def _send_to_leader(self, request: Request, leader: Route, stops: Sequence[Signal]) -> Attempt:
        """Makes an attempt that has a timeout instead of hedges."""
        attempt = Attempt(leader, min(request.due, now() + request.hedge_delay / shortcut.PER_HEDGE), stops)
        try:
            await self.attempt(request, attempt)
        except Expired:
            if now() >= request.due:
                raise
            attempt.error = Unavailable("no response")
        return attempt

    async def attempt(self, request: Request, attempt: Attempt) -> None:
        """Checks the floor and logs in if necessary, sends one request, and stores the result in `attempt`."""
        route = attempt.route
        try:
            if self._token_for(request) is None or self._needs_floor(request):
                await self._prepare(request, attempt)
            attempt.token = self._token_for(request) or ""
            attempt.message = await route.exchange(request, attempt, self.meets_floor)
            route.member.failure = "no response"
            if attempt.leader_urls and route is self.route:
                self._shortcuts.note_hint(route, attempt.leader_urls)
        except BatonError as error:
            attempt.error = error
            if not attempt.is_final() or type(error) in (BatonError, Denied):
                route.note_failure(error)
        if request.lane == "short" and attempt.is_final():
            self._responded = now()

    def fail_over(self, route: Route, to: Route | None = None) -> None:
        """Moves to a hedge's route or the next endpoint, unless another call has already left `route`."""
        if route is self.route and not self.closed:
            log.info("endpoint %s failed: %s", route.member.endpoint, route.member.failure)
            self.route = to or route.after(1)
            route.member.start = route.member.after(route.address, 1)
            route.left._set()
            route.retire()
            self.spawn(self._fail_back(self.route))

    async def _fail_back(self, route: Route) -> None:
        """Returns to the preferred endpoint once it serves, or a rolling restart would leave its last member idle."""
        while not await wait_any(now() + _FAILBACK_DELAY * entropy.uniform(1, 3), route.retired):
            preferred = Route(self._dialer, self.members[0])
            try:
                if await self._probe(preferred, route.retired) and not route.retired.is_set():
                    self.route = preferred
                    # Streams stay behind, so that their views remain current. The next failover ends them too.
                    preferred.left._subscribe(route.left._set)
            finally:
                (route if self.route is preferred else preferred).retire()

    async def _probe(self, route: Route, stop: Signal) -> bool:
        """Returns whether an endpoint's preferred address serves a linearizable read."""
        body = {"key": wire.encode("key", "health"), "count_only": True}
        request = Request("/v3/kv/range", body, REQUIRE_LEADER, lane="renewal").encode()
        attempt = Attempt(route, now() + max(hedge.DELAYS), (stop,), token=self._token or "")
        try:
            await route.exchange(request, attempt, True)
        except Unavailable, Invalid, Expired, Interrupted:
            return False
        except BatonError:
            # A refusal such as a missing permission comes from a working member.
            pass
        # An address of the other family may be the same member.
        return route.address == next((each for each in route.member.addresses if each[0] == route.address[0]), None)

    def _needs_floor(self, request: Request) -> bool:
        """An older member can ignore a field, such as the filter of a purge."""
        return not self.meets_floor and request.path.startswith("/v1/") and request.path != CAPABILITIES

    def _token_for(self, request: Request) -> str | None:
        """Returns None if the call needs a login."""
        return self._renewal_token if self._token is None and request.path in _RENEWALS else self._token

    async def _prepare(self, call: Request, attempt: Attempt) -> None:
        """Checks the floor and logs in. These are requests of their own, so they cannot put the call in doubt."""
        route = attempt.route
        if not await route.preparing.acquire(attempt.deadline, *attempt.stops):
            raise Interrupted
        try:
            if self._needs_floor(call):
                check = Request(CAPABILITIES, {}, lane=call.lane).encode()
                try:
                    _require_floor(await route.exchange(check, attempt, False))
                except BatonError as error:
                    # The check has no effect, so it is also retried after an unknown reason.
                    raise Unavailable(str(error)) if type(error) is BatonError else error from None
                self.meets_floor = True
            if self._token_for(call) is None:
                login = Request(_LOGIN, {"name": self._config.user, "password": self._config.password}, lane=call.lane)
                try:
                    response = await route.exchange(login.encode(), attempt, True)
                    self._token = self._renewal_token = str(response.get("token", ""))
                except Denied as error:
                    if error.reason != "AUTH_NOT_ENABLED":
                        raise
                    self._token = ""
        finally:
            route.preparing.release()

    def _forget_token(self, request: Request, token: str, reason: str) -> bool:
        """Drops a token that the server has rejected. Returns whether a retry can succeed."""
        if not (self._config.user and reason == "UNAUTHENTICATED") and not (token and reason == "AUTH_NOT_ENABLED"):
            return False
        if self._renewal_token == token and request.path in _RENEWALS:
            self._renewal_token = None
        if self._token == token:
            self._token = None if self._config.user else ""
        return True


def _breakers(request: Request, route: Route, stops: Sequence[Signal]) -> Sequence[Signal]:
    """Returns the signals that end an attempt. A stream or a long poll would otherwise wait at a hung member."""
    if request.lane in ("poll", "stream"):
        return (*stops, route.retired if request.is_session_stream else route.left)
    return stops


def _require_floor(capabilities: Json) -> None:
    version, level = capabilities.get("version"), capabilities.get("feature_level", 0)
    if not version or not isinstance(level, int):
        raise Unavailable(f"the response to {CAPABILITIES} is not from Baton")
    if level < _FLOOR_LEVEL:
        raise Unsupported(
            f"this client needs Baton {_FLOOR_VERSION} or later, but the cluster runs "
            f"{capabilities.get('cluster_version') or version}: upgrade all members first"
        )
