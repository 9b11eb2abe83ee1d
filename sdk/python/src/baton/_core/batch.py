"""Combines concurrent calls to one path. A batch is one attempt of each of its calls, which retry on their own."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from .route import Attempt
from .timing import Interrupted, Signal, Slots

if TYPE_CHECKING:
    from .transport import Request

PATHS = (
    "/v1/counter",
    "/v1/queue/acknowledge",
    "/v1/queue/fail",
    "/v1/queue/push",
    "/v1/queue/return",
    "/v1/session/acquire",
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
    is_plain = not (call.may_block or call.is_cleanup) and call.headers.keys() <= {REQUEST_ID}
    return is_plain and len(call.encoded) <= CALL_BYTES_MAX


class Batch:
    """The calls that share one request. A call that leaves before the request is written is not sent."""

    task: asyncio.Future[Attempt]

    def __init__(self, first: Request) -> None:
        # Each call, with its position in the request. None if the call is unsent, or was sent alone.
        self.calls: dict[Request, int | None] = {first: None}
        # Set when the batch gets its turn.
        self.request: Request | None = None
        # Wakes the callers more cheaply than a callback of the task for each.
        self.ended = Signal()

    def is_open(self) -> bool:
        return self.request is None and 0 < len(self.calls) < CALLS_MAX and not self.task.done()

    def encode(self) -> None:
        """Fills in the request just before it is first written. Its hedges are the same."""
        request, parts = self.request, []
        if not request or request.encoded:
            return
        if not self.calls:
            raise Interrupted
        for position, call in enumerate(self.calls):
            self.calls[call] = position
            request_id = call.headers.get(REQUEST_ID, "").encode()
            parts.append(b'{"request_id":"%s","request":%s}' % (request_id, call.encoded))
        if len(parts) == 1:
            self.calls[call] = None
            request.headers, request.encoded = call.headers, call.encoded
        else:
            request.path, request.encoded = f"{call.path}/batch", b'{"calls":[%s]}' % b",".join(parts)

    def leave(self, call: Request) -> int | None:
        """Returns the call's position, and adds the batch's attempts to its own."""
        position = self.calls.pop(call)
        if self.request and self.request.encoded:
            # While the batch goes on, a hedge may yet deliver the call.
            call.in_doubt += self.request.in_doubt + (bool(self.calls) and not self.task.done())
        return position


class Batcher:
    """Gathers the calls of one turn of the event loop, and those that arrive while all batches are in flight."""

    def __init__(self) -> None:
        # The path's calls in progress, including those that are sent alone.
        self.calls = 0
        self._slots = Slots(_BATCHES_MAX)
        self._newest: Batch | None = None

    def join(self, call: Request, send: Callable[[Batch], Awaitable[Attempt]]) -> Batch:
        batch = self._newest
        if batch and batch.is_open():
            batch.calls[call] = None
        else:
            batch = self._newest = Batch(call)
            batch.task = asyncio.ensure_future(self._run(batch, send))
            # The callers may be cancelled just as the task fails.
            batch.task.add_done_callback(lambda task: task.cancelled() or task.exception())
            batch.task.add_done_callback(lambda _: batch.ended._set())
        return batch

    async def _run(self, batch: Batch, send: Callable[[Batch], Awaitable[Attempt]]) -> Attempt:
        await self._slots.acquire(math.inf)
        try:
            return await send(batch)
        finally:
            self._slots.release()
