"""Routes a busy client's short calls to the leader, which saves the round trip through a follower."""

import math
from typing import TYPE_CHECKING

from . import batch
from .dial import Dialer
from .route import Route
from .timing import now

if TYPE_CHECKING:
    from .transport import Request

# Divides the hedge delay into the timeout of an attempt, which thus ends long before a hung leader is replaced.
PER_HEDGE = 5
# Bounds how long a busy client overlooks a failure of its own member, which reports the grants to its waiters.
_HINT_LIFETIME = 2.0
# Keeps a client that cannot reach the leader from losing a timeout at each hint.
_SHUN_PERIOD = 60.0
# The calls that a follower would only forward to the leader.
_PATHS = frozenset(("/v1/queue/push-all", "/v1/session/release", *batch.PATHS))


class Shortcuts:
    """Has a route to each endpoint, which connects only once that endpoint is the leader."""

    def __init__(self, dialer: Dialer) -> None:
        self._routes = {str(each.endpoint).lower(): Route(dialer, each, is_shortcut=True) for each in dialer.members}
        self._shunned_until: dict[Route, float] = {}
        # The route of the latest hint, and the shortcut that it names.
        self._origin: Route | None = None
        self._leader: Route | None = None
        self._expiry = -math.inf

    def note_hint(self, origin: Route, urls: str) -> None:
        """Records the leader that a response names, if the leader is another configured endpoint."""
        for url in urls.split(","):
            leader = self._routes.get(url.removesuffix("/"))
            if leader and leader.member is not origin.member and now() >= self._shunned_until.get(leader, 0):
                self._origin, self._leader, self._expiry = origin, leader, now() + _HINT_LIFETIME
                return

    def route_for(self, request: Request, current: Route) -> Route | None:
        """Returns None if the call stays at the client's endpoint."""
        is_hinted = current is self._origin and now() < self._expiry
        return self._leader if is_hinted and request.path in _PATHS and not request.may_block else None

    def shun(self, leader: Route) -> None:
        self._shunned_until[leader] = now() + _SHUN_PERIOD
        if leader is self._leader:
            self._leader = None

    def close(self) -> None:
        for route in self._routes.values():
            route.retire()
