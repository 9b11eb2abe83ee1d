"""Key watches."""

import asyncio
import base64
import contextlib
import math
from collections import deque
from collections.abc import Generator
from typing import Any, NoReturn

from .._core.engine import Engine, EngineRef
from .._core.log import log
from .._core.pickling import ProcessLocal
from .._core.supervisor import supervise
from .._core.timing import Interrupted, Signal, backoff, now, race, wait_any, wait_for_io
from .._core.transport import CAPABILITIES, Request
from .._core.wire import Json
from ..errors import BatonError, Closed, ClusterReset, Compacted, Conflict, Denied, Invalid
from ..records import KeyEvent

# The silence after which the stream is reopened. A member reports progress about every 2 s.
_SILENCE_TIMEOUT = 6.0
# Leaves the detection of silence to the watch, whose timeout grows.
_KEEPALIVE = 600.0
# The number of unread events at which the stream is suspended.
_BUFFER_SIZE = 1000


class Watch(ProcessLocal):
    """An iterator over the changes of keys, in order and exactly once. Start it with `await` or `async with`.

    The watch outlives any outage. It raises `Compacted` or `ClusterReset` if it cannot continue without a gap.
    """

    _refusal = ("a watch", "pass the client, and start a watch in the other process")

    def __init__(self, engine: EngineRef, keys: Json, from_revision: int | None) -> None:
        self._engine = engine
        self._keys = keys
        self._name = f"the watch of {base64.b64decode(keys['key'])!r}"
        # The revision up to which all events have been received, or -1 until the watch starts at the current one.
        self._position = -1 if from_revision is None else from_revision - 1
        # The highest revision that the cluster is known to have reached, or 0 before the start.
        self._reached = 0
        self._cluster = ""
        self._incarnation = ""
        self._silence_timeout = _SILENCE_TIMEOUT
        self._events: deque[KeyEvent] = deque()
        self._error: BatonError | None = None
        # The engine that runs the stream. A forked child has another.
        self._follower: Engine | None = None
        self._changed = Signal()
        self._closed = Signal()

    async def close(self) -> None:
        """Stops watching, and ends any iteration. Idempotent."""
        if self._follower is not self._engine():
            self._closed = Signal()
        self._closed._set()

    def __await__(self) -> Generator[Any, None, Watch]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Watch:
        if not self._reached:
            await self._verify()
            if self._position < 0:
                self._position = self._reached
        engine = self._engine()
        if self._follower is not engine and not self._has_ended():
            if self._follower:
                # The subscribers belong to the parent's event loop.
                self._changed, self._closed = Signal(), Signal()
            self._follower = engine
            engine.spawn(self._run())
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.close()

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> KeyEvent:
        if event := await self._next():
            return event
        raise StopAsyncIteration

    async def _next(self) -> KeyEvent | None:
        await self
        while not self._has_ended():
            if self._events:
                event = self._events.popleft()
                self._changed._pulse()
                return event
            if self._error:
                raise self._error
            await wait_any(math.inf, self._changed, self._closed, self._engine().closed)
        return None

    def _has_ended(self) -> bool:
        return self._closed.is_set() or self._engine().closed.is_set()

    async def _run(self) -> None:
        try:
            with contextlib.suppress(Interrupted, Closed):
                await race(supervise(self._name, self._follow), math.inf, self._closed)
        except BatonError as error:
            self._error = error
        finally:
            self._error = self._error or Closed(f"{self._name} was cancelled")
            self._changed._pulse()

    async def _follow(self) -> None:
        failures = 0
        while True:
            while len(self._events) > _BUFFER_SIZE // 2:
                await self._changed.wait()
            began = now()
            try:
                await self._stream()
            except Closed, Conflict, Denied, Invalid:
                raise
            except BatonError as error:
                log.info("%s is reconnecting: %s", self._name, error)
                failures = failures + 1 if now() - began < 1 else 0
                await wait_any(now() + backoff(failures))

    async def _stream(self) -> None:
        """Follows the keys until the buffer is full, or the stream is silent or breaks."""
        inbox: deque[Json] = deque()
        arrived = Signal()

        def receive(message: Json) -> bool:
            inbox.append(message)
            arrived._pulse()
            return len(inbox) >= _BUFFER_SIZE

        def fail(cause: str) -> NoReturn:
            # The transport would reopen the stream at its old position.
            raise BatonError(cause)

        create = {**self._keys, "start_revision": str(self._position + 1), "progress_notify": True}
        request = Request("/v3/watch", {"create_request": create}, on_message=receive, on_break=fail)
        request.keepalive = _KEEPALIVE
        stream, silent_at = asyncio.ensure_future(self._engine().send(request)), math.inf
        try:
            while len(self._events) < _BUFFER_SIZE:
                if inbox:
                    # Verifying after the stream has opened leaves no time for an unnoticed reset.
                    if (message := inbox.popleft()).get("created"):
                        await self._verify()
                    self._apply(message)
                    silent_at = now() + self._silence_timeout
                elif stream.done():
                    stream.result()
                    return
                elif not await wait_for_io(silent_at, arrived, stream):
                    # A large response on a slow link looks like silence.
                    self._silence_timeout *= 2
                    return
        finally:
            if not stream.cancel() and not stream.cancelled():
                stream.exception()

    def _apply(self, message: Json) -> None:
        if compacted := int(message.get("compact_revision", 0)):
            cause = f"revision {self._position + 1} has been compacted, and the oldest is {compacted}"
            raise Compacted(f"{self._name} cannot continue: {cause}")
        if message.get("canceled"):
            cause = message.get("cancel_reason", "")
            raise (Denied if "PermissionDenied" in cause else BatonError)(f"{self._name} was cancelled: {cause}")
        revision = int(message["header"]["revision"])
        self._reached = max(self._reached, revision)
        for event in message.get("events", ()):
            kv = event["kv"]
            self._position = int(kv["mod_revision"])
            key, value = base64.b64decode(kv["key"]), base64.b64decode(kv.get("value", ""))
            self._events.append(KeyEvent(event.get("type", "PUT"), key, value, self._position))
        if not message.get("events") and not message.get("created"):
            self._position, self._silence_timeout = max(self._position, revision), _SILENCE_TIMEOUT
        self._changed._pulse()

    async def _verify(self) -> None:
        """Records the cluster's identity, and raises `ClusterReset` if it lacks the history that the watch has seen."""
        engine = self._engine()
        incarnation = (await engine.read(CAPABILITIES, {})).get("cluster_incarnation", "")
        header = (await engine.read("/v3/kv/range", {"key": self._keys["key"], "count_only": True}))["header"]
        cluster, revision, cause = header.get("cluster_id", ""), int(header["revision"]), ""
        if self._reached and incarnation != self._incarnation:
            cause = "its incarnation has changed"
        elif self._reached and cluster != self._cluster:
            cause = "its ID has changed"
        elif revision < self._reached:
            cause = f"its revision went back from {self._reached} to {revision}"
        if cause:
            raise ClusterReset(f"{self._name} cannot continue, because the cluster was reset or restored: {cause}")
        self._cluster, self._incarnation, self._reached = cluster, incarnation, revision
