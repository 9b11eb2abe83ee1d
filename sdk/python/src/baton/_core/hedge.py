"""Further attempts of a call, at other endpoints, while its first attempt has no response."""

import asyncio
import contextlib
from typing import TYPE_CHECKING

from .route import Attempt, Route
from .timing import Expired, Interrupted, Signal, Wait, backoff, now

if TYPE_CHECKING:
    from .transport import Request, Transport

# Random, so that the clients of a slow member do not all connect at once.
DELAYS = (1.0, 1.5)
# A call that has little time left hedges sooner, but not before this.
SHORTEST_DELAY = 0.2
# A body adds a second per this many bytes, because overlapping uploads starve each other.
UPLOAD_RATE = 64 << 10
_CLEANUP_DELAY_MAX = 3.0
# The number of delays after which a hedge is dropped.
_LIFETIME = 7


class Hedges:
    """Sends a hedge after each delay, until one has a final response. Until the first one, it is only a timer."""

    def __init__(self, transport: Transport, request: Request, origin: Route, first_delay: float) -> None:
        self._transport = transport
        self._request = request
        self._origin = origin
        self._began = now()
        self._delay = request.hedge_delay
        self._count = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: Wait | None = None
        self.winner: Attempt | None = None
        self.won = Signal()
        self.schedule(request.wait + first_delay)

    def schedule(self, delay: float) -> None:
        """Sets the time of the next hedge."""
        if self._timer:
            self._timer.close()
        self._timer = Wait(now() + delay)
        self._timer.future.add_done_callback(self._start)

    def cancel(self) -> None:
        if self._timer:
            self._timer.close()
            self._timer = None
        for task in self._tasks:
            task.cancel()

    def _start(self, timer: asyncio.Future[bool]) -> None:
        if self._timer and self._timer.future is timer:
            self._count += 1
            self._tasks.add(task := self._transport.spawn(self._send(self._count)))
            task.add_done_callback(self._tasks.discard)

    async def _send(self, number: int) -> None:
        transport, request = self._transport, self._request
        request.prepare_retry()
        if request.is_cleanup:
            self._delay = max(self._delay, min(2 * self._delay, _CLEANUP_DELAY_MAX))
        delay = self._delay
        if (left := request.session_deadline - now()) > 0:
            delay = min(delay, max(left / len(transport.members), SHORTEST_DELAY))
        self.schedule(request.wait + delay)
        route = self._origin.after(number)
        attempt = Attempt(route, now() + _LIFETIME * (request.wait + self._delay), (), self._delay)
        try:
            with contextlib.suppress(Expired, Interrupted):
                await transport.attempt(request, attempt)
                rounds, position = divmod(number, len(transport.members))
                if attempt.is_final():
                    self._win(attempt)
                elif number == self._count:
                    # As in a failover, a failure leads on at once, with a backoff after each round.
                    self.schedule(0 if position else backoff(rounds, min(delay / 2, 1)))
        finally:
            if route is not transport.route:
                route.retire()

    def _win(self, attempt: Attempt) -> None:
        self.winner = attempt
        self.won._set()
        self.cancel()
        if not self._request.is_cleanup and self._origin.heard < self._began:
            self._transport.fail_over(self._origin, attempt.route)
