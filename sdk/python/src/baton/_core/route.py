"""The connections to an endpoint, and the exchange of one request and its response."""

import asyncio
import math
import os
import ssl
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ..errors import BatonError, Invalid, Unavailable, Unsupported
from . import wire
from .dial import Dialer, Member
from .http import Address, Connection
from .timing import Signal, Slots, now, race
from .wire import Json

if TYPE_CHECKING:
    from .transport import Request

REQUIRE_LEADER = {"Grpc-Metadata-Hasleader": "true"}
# The reasons with which a working member asks for a retry.
STAY = ("OVERLOADED", "SUPERSEDED")
_RETRYABLE = ("UNAVAILABLE", "OUTCOME_UNKNOWN", *STAY)
_IDLE_MAX = 8


@dataclass(slots=True)
class Attempt:
    """One attempt of a call, and its result."""

    route: Route
    deadline: float
    stops: Sequence[Signal]
    hedge_delay: float = 0
    token: str = ""
    sent: float = -math.inf
    # The HTTP status, or 0 without a response.
    status: int = 0
    # The response, or the first message of `stream`.
    message: Json = field(default_factory=dict)
    stream: Connection | None = None
    # `Unavailable` stands for every failure that a retry can overcome. It has no reason unless a member has responded.
    error: BatonError | None = None
    is_untrusted: bool = False
    leader_urls: str = ""

    def is_final(self) -> bool:
        return not self.error or not (isinstance(self.error, Unavailable) or self.error.reason == "UNSUPPORTED")

    def is_outage(self) -> bool:
        return self.error is not None and not self.is_final() and self.error.reason not in STAY


class Route:
    """Connections to one endpoint. The client has one route at a time, and each hedge and shortcut has its own."""

    def __init__(self, dialer: Dialer, member: Member, address: Address = (), *, is_shortcut: bool = False) -> None:
        self._dialer = dialer
        self.member = member
        self.is_shortcut = is_shortcut
        # The address of the newest connection, which the next one tries first.
        self.address = address
        # When a member last responded.
        self.heard = -math.inf
        # Fires when the client fails over from the route.
        self.left = Signal()
        # Fires when the route gets no further calls, also after a failback.
        self.retired = Signal()
        # Makes concurrent calls share a floor check or a login, without holding up their hedges.
        self.preparing = Slots(1)
        self._idle: defaultdict[str, list[Connection]] = defaultdict(list)

    def after(self, steps: int) -> Route:
        """Returns a new route. Each step leads to the next endpoint, and each round also to the next addresses."""
        members = self._dialer.members
        member = members[(members.index(self.member) + steps) % len(members)]
        start = self.address if member is self.member else member.start
        return Route(self._dialer, member, member.after(start, steps // len(members)))

    def note_failure(self, error: BatonError) -> None:
        if not self.is_shortcut:
            self.member.failure = str(error)

    def retire(self) -> None:
        self.retired._set()
        for idle in self._idle.values():
            while idle:
                idle.pop().close()

    async def exchange(self, request: Request, attempt: Attempt, is_served: bool) -> Json:
        """Returns the response, or the first message of a stream. `is_served` means that the cluster is Baton."""
        idle = self._idle[request.lane]
        while idle and not idle[-1].reusable:
            idle.pop().close()
        connection = idle.pop() if idle else None
        while True:
            is_reused, attempt.status = connection is not None, 0
            try:
                connection = connection or await self._connect(attempt)
                post = _post(connection, request, attempt, is_served)
                message = await connection.run(post, attempt.deadline, *attempt.stops)
                self.heard = now()
                if request.on_message:
                    attempt.stream, connection = connection, None
                return message
            except BatonError as error:
                if error.reason:
                    self.heard = now()
                    request.note_refusal(error)
                raise
            except OSError as error:
                # The peer may close an idle connection at any time, which is not a failure of the endpoint.
                if not (connection and is_reused) or connection.has_responded:
                    attempt.is_untrusted = isinstance(error, ssl.SSLCertVerificationError)
                    raise Unavailable(_describe(error)) from None
            finally:
                if connection and connection.reusable and len(idle) < _IDLE_MAX and not self.retired.is_set():
                    idle.append(connection)
                elif connection:
                    connection.close()
            connection = None

    async def _connect(self, attempt: Attempt) -> Connection:
        opened: list[Connection] = []

        async def dial() -> None:
            opened.append(await self._dialer.connect(self))

        try:
            await race(dial(), attempt.deadline, *attempt.stops)
        except asyncio.CancelledError:
            for connection in opened:
                connection.close()
            raise
        return opened[0]


async def _post(connection: Connection, request: Request, attempt: Attempt, is_served: bool) -> Json:
    if request.on_send:
        request.on_send()
    request.in_doubt += 1
    attempt.sent = now()
    native = request.path.startswith("/v1/")
    headers = {**request.headers, **REQUIRE_LEADER} if request.on_message else {**request.headers}
    if attempt.token:
        headers["Authorization"] = attempt.token
    if request.hedge_delay_max < math.inf:
        headers["Grpc-Metadata-Baton-Attempt-Timeout"] = f"{round(attempt.hedge_delay * 1000)}m"
    await connection.post(request.path + ("?fieldValidation=Strict" if native else ""), headers, request.encoded)
    attempt.status, attempt.leader_urls = connection.status, connection.leader_urls
    if connection.status == 200:
        return unwrap(await connection.read_message()) if request.on_message else await connection.read_body()
    error = await connection.read_body()
    if isinstance(error.get("error"), dict):
        error = error["error"]
    if refusal := _refusal(error):
        raise refusal
    if connection.status == 404 and native and not is_served:
        raise Unsupported(f"the server does not serve {request.path}; check that it is a Baton member", "UNSUPPORTED")
    if connection.status == 413:
        # A retry would fail too, and an acknowledgement would be retried for as long as the session lives.
        raise Invalid(
            f"a proxy refused the request to {request.path} as too large (HTTP status 413); "
            "send less data, or raise the proxy's limit, such as nginx's client_max_body_size",
            "INVALID_ARGUMENT",
        )
    raise Unavailable(f"HTTP status {connection.status}")


def unwrap(message: Json) -> Json:
    """Returns or raises one message of a stream, or one result of a batch."""
    result, error = message.get("result"), message.get("error")
    if isinstance(result, dict):
        return result
    refusal = _refusal(error if isinstance(error, dict) else {})
    raise refusal or Unavailable("the response has neither a result nor an error reason")


def _refusal(error: Json) -> BatonError | None:
    """Returns a member's error. A proxy's JSON can look similar."""
    code, reason, message = error.get("code"), str(error.get("reason") or ""), str(error.get("message", ""))
    if not reason or not isinstance(code, int) or not 0 < code <= 16:
        return None
    return wire.error_for(reason, message) or (Unavailable if reason in _RETRYABLE else BatonError)(message, reason)


def _describe(error: OSError) -> str:
    if isinstance(error, ssl.SSLError) or not error.errno:
        return str(error) or type(error).__name__
    return os.strerror(error.errno)
