"""Combines concurrent calls to one path. A batch is one attempt of each of its calls, which retry on their own."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from .timing import Interrupted, Signal, Slots
from .wire import Json

if TYPE_CHECKING:
    from .transport import Request

PATHS = (
    "/v1/counter",
    "/v1/queue/acknowledge",
    "/v1/queue/fail",
    "/v1/queue/push",
    "/v1/queue/return",
    "/v1/session/acquire",
    "/v1/session/release",
)
REQUEST_ID = "Grpc-Metadata-Baton-Request-Id"
# The HTTP statuses with which a proxy refuses a batch, although it may accept its calls.
REFUSALS = (400, 401, 403, 404, 405, 413, 501)
# Smaller than the server's limit, so that the client prepares one batch of a burst while the server commits another.
CALLS_MAX = 64
# A larger call is sent alone. This keeps a batch below nginx's default limit of 1 MiB.
CALL_BYTES_MAX = 12 << 10
# Maximum number of batches in flight for one path.
_BATCHES_MAX = 4


def fits(call: Request) -> bool:
    return not call.may_block and len(call.encoded) <= CALL_BYTES_MAX and call.headers.keys() <= {REQUEST_ID}


class Batch:
    """The calls that share one request. A call that leaves before the request is written is not sent."""

    task: asyncio.Future[Json]

    def __init__(self, route: object, first: Request) -> None:
        self.route = route
        # Each call, with its position in the request. None if the call is unsent, or was sent alone.
        self.calls: dict[Request, int | None] = {first: None}
        # Set when the batch gets its turn.
        self.request: Request | None = None
        # Wakes the callers more cheaply than a callback of the task for each.
        self.ended = Signal()

    def is_open(self) -> bool:
        return self.request is None and 0 < len(self.calls) < CALLS_MAX and not self.task.done()

    def encode(self, request: Request) -> None:
        """Fills in the request just before it is written, and counts an attempt of each call."""
        if not self.calls:
            raise Interrupted
        parts = []
        for position, call in enumerate(self.calls):
            call.note_send()
            self.calls[call] = position
            request_id = call.headers.get(REQUEST_ID, "").encode()
            parts.append(b'{"request_id":"%s","request":%s}' % (request_id, call.encoded))
        if len(parts) == 1:
            self.calls[call] = None
            request.path, request.headers, request.encoded = call.path, call.headers, call.encoded
        else:
            request.path, request.encoded = f"{call.path}/batch", b'{"calls":[%s]}' % b",".join(parts)


class Batcher:
    """Gathers the calls of one turn of the event loop, and those that arrive while all batches are in flight."""

    def __init__(self) -> None:
        # The path's calls in progress, including those that are sent alone.
        self.calls = 0
        self._slots = Slots(_BATCHES_MAX)
        self._newest: Batch | None = None

    def join(self, call: Request, route: object, send: Callable[[Batch], Awaitable[Json]]) -> Batch:
        """Adds a call to a batch. Only calls with an equal `route` share one."""
        batch = self._newest
        if batch and batch.is_open() and batch.route == route:
            batch.calls[call] = None
        else:
            batch = self._newest = Batch(route, call)
            batch.task = asyncio.ensure_future(self._run(batch, call, send))
            # The callers may be cancelled just as the task fails.
            batch.task.add_done_callback(lambda task: task.cancelled() or task.exception())
            batch.task.add_done_callback(lambda _: batch.ended._set())
        return batch

    async def _run(self, batch: Batch, first: Request, send: Callable[[Batch], Awaitable[Json]]) -> Json:
        await self._slots.acquire(math.inf)
        release = self._slots.release_within(first.attempt_timeout) if first.steady else self._slots.release
        try:
            return await send(batch)
        finally:
            release()
