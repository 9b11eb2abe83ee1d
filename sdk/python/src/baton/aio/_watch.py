"""Key watches."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import math
from collections import deque
from collections.abc import Generator
from typing import Any, NoReturn

from .._core.engine import Engine, EngineRef
from .._core.log import log
from .._core.supervisor import supervise
from .._core.timing import Expired, Interrupted, Signal, backoff, now, race, wait_any
from .._core.transport import ATTEMPT_TIMEOUT, Request
from .._core.wire import Json
from ..errors import BatonError, Closed, ClusterReset, Compacted, Conflict, Denied, Invalid
from ..records import KeyEvent

# The silence after which a second, short stream asks for progress. The first stream cannot ask, because a proxy may
# forward only complete requests, and it must stay open, because a compaction spares only open streams.
_PROBE_INTERVAL = 5.0
# The server's default interval of progress notifications.
_PROGRESS_INTERVAL = 600.0
# The number of unread events at which the stream is suspended.
_BUFFER_SIZE = 1000
_SAMPLE_KEYS = 8


class Watch:
    """An iterator over the changes of keys, in order and exactly once. Start it with `await` or `async with`.

    The watch outlives any outage. It raises `Compacted` or `ClusterReset` if it cannot continue without a gap.
    """

    def __init__(self, engine: EngineRef, keys: Json, from_revision: int | None) -> None:
        self._engine = engine
        self._keys = keys
        self._name = f"the watch of {base64.b64decode(keys['key'])!r}"
        # The revision up to which all events have been received, or -1 until the watch starts at the current one.
        self._position = -1 if from_revision is None else from_revision - 1
        # The highest revision that the cluster is known to have reached, or 0 before the start.
        self._reached = 0
        self._cluster = ""
        # Reads of past revisions with their results, which stay the same unless the cluster is reset or restored.
        self._evidence: dict[str, tuple[Json, list[tuple[str, str]]]] = {}
        self._events: deque[KeyEvent] = deque()
        self._error: BatonError | None = None
        # The engine that runs the stream. A forked child has another.
        self._follower: Engine | None = None
        self._heard = -math.inf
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
            await self._sample(0)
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
                await self._verify()
                await self._stream()
            except (Closed, Conflict, Denied, Invalid):
                raise
            except BatonError as error:
                log.info("%s is reconnecting: %s", self._name, error)
                failures = failures + 1 if now() - began < 1 else 0
                await wait_any(now() + backoff(failures))

    async def _stream(self) -> None:
        """Follows the keys until the buffer is full or the stream is in doubt."""

        def receive(message: Json) -> bool:
            self._apply(message)
            return len(self._events) >= _BUFFER_SIZE

        self._heard = now()
        stream = self._engine().send(self._request(on_message=receive, keepalive=_PROGRESS_INTERVAL))
        stale = Signal()
        probes = asyncio.ensure_future(self._probe())
        probes.add_done_callback(lambda _: stale._set())
        try:
            await race(stream, math.inf, stale)
        except Interrupted:
            probes.result()
        finally:
            if not probes.cancel() and not probes.cancelled():
                probes.exception()

    async def _probe(self) -> None:
        """Advances an idle watch, and makes the client leave a hung member. Returns if the stream has missed events."""
        missed = False

        def receive(message: Json) -> bool:
            nonlocal missed
            missed = self._apply(message)
            # The server ignores a progress request until the store has reached the start revision.
            return not message.get("created") or self._position >= int(message["header"]["revision"])

        while not missed:
            await wait_any(self._heard + _PROBE_INTERVAL)
            if now() >= self._heard + _PROBE_INTERVAL:
                self._heard = now()
                # If the probe fails because of the member, the failover breaks the open stream too.
                with contextlib.suppress(BatonError, Expired):
                    probe = self._request(on_message=receive, trailer=b'\n{"progress_request": {}}')
                    await race(self._engine().send(probe), now() + _PROBE_INTERVAL)
                    revision = min(self._position, self._reached)
                    if revision > int(self._evidence["sample"][0]["revision"]):
                        await self._sample(revision)

    def _request(self, **options: Any) -> Request:
        """Returns a stream that fails instead of reconnecting, because a new stream needs a new `_verify`."""
        expiry = now() + self._engine().config.dial_timeout + ATTEMPT_TIMEOUT

        def fail(cause: str) -> NoReturn:
            raise BatonError(cause)

        create = {**self._keys, "start_revision": str(self._position + 1), "progress_notify": True}
        request = Request("/v3/watch", {"create_request": create}, on_break=fail, **options)
        request.on_send = lambda: now() < expiry or fail("the stream did not open in time")
        return request

    def _apply(self, message: Json) -> bool:
        """Records a message of either stream, and returns whether it had new events."""
        if compacted := int(message.get("compact_revision", 0)):
            cause = f"revision {self._position + 1} has been compacted, and the oldest is {compacted}"
            raise Compacted(f"{self._name} cannot continue: {cause}")
        if message.get("canceled"):
            cause = message.get("cancel_reason", "")
            raise (Denied if "PermissionDenied" in cause else BatonError)(f"{self._name} was cancelled: {cause}")
        self._heard = now()
        revision = int(message["header"]["revision"])
        self._reached = max(self._reached, revision)
        events = [event for event in message.get("events", ()) if int(event["kv"]["mod_revision"]) > self._position]
        for event in events:
            kv, kind = event["kv"], event.get("type", "PUT")
            self._position = int(kv["mod_revision"])
            key, value = base64.b64decode(kv["key"]), base64.b64decode(kv.get("value", ""))
            self._events.append(KeyEvent(kind, key, value, self._position))
            read = {"key": kv["key"], "revision": kv["mod_revision"], "keys_only": True}
            self._evidence["event"] = read, _versions([kv] if kind == "PUT" else [])
        if not message.get("events") and not message.get("created"):
            self._position = max(self._position, revision)
        self._changed._pulse()
        return bool(events)

    async def _sample(self, revision: int) -> None:
        """Keeps the first keys at a revision as evidence. Revision 0 is the current one."""
        body = {**self._keys, "limit": _SAMPLE_KEYS, "revision": str(revision), "keys_only": True}
        found = await self._engine().read("/v3/kv/range", body)
        if not revision:
            revision = self._reached = int(found["header"]["revision"])
            self._cluster = found["header"].get("cluster_id", "")
        self._evidence["sample"] = {**body, "revision": str(revision)}, _versions(found.get("kvs", []))

    async def _verify(self) -> None:
        """Raises `ClusterReset` unless the cluster still has the history that the watch has seen."""
        engine = self._engine()
        header = (await engine.read("/v3/kv/range", {"key": self._keys["key"], "count_only": True}))["header"]
        cause = ""
        if header.get("cluster_id", "") != self._cluster:
            cause = "its ID has changed"
        elif int(header["revision"]) < self._reached:
            cause = f"its revision went back from {self._reached} to {header['revision']}"
        for body, expected in self._evidence.values():
            with contextlib.suppress(Conflict):  # The revision has been compacted.
                if not cause and _versions((await engine.read("/v3/kv/range", body)).get("kvs", [])) != expected:
                    cause = f"the data at revision {body['revision']} has changed"
        if cause:
            raise ClusterReset(f"{self._name} cannot continue, because the cluster was reset or restored: {cause}")


def _versions(kvs: list[Json]) -> list[tuple[str, str]]:
    return [(kv["key"], kv["mod_revision"]) for kv in kvs]
