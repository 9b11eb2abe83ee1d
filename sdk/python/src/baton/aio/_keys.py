"""Basic key operations."""

import base64
import builtins
import contextlib
from collections.abc import Awaitable, Callable

from .._core import wire
from .._core.config import default_label
from .._core.engine import EngineRef
from .._core.session import CLEANUP_TIMEOUT
from .._core.timing import now, wait_any
from .._core.transport import Request, request_id
from .._core.wire import Json
from ..errors import BatonError, Lost, OutcomeUnknown, Unavailable
from ..records import Data, KeyValue
from ._watch import Watch

_PAGE_SIZE = 500


class Keys:
    """The key-value store. Reads are linearizable. Overlapping writes of a key take effect in call order."""

    def __init__(self, engine: EngineRef) -> None:
        self._engine = engine

    async def get(self, key: Data) -> KeyValue | None:
        """Returns a key, or None if it does not exist."""
        found = (await self._engine().read("/v3/kv/range", {"key": wire.encode("key", key)})).get("kvs")
        return _key_value(found[0]) if found else None

    async def put(self, key: Data, value: Data, *, ttl: float | None = None) -> int:
        """Writes a key and returns the new revision. With a `ttl`, the key expires, whether or not the client lives."""
        put = wire.put_op(key, value)["request_put"]
        request = Request("/v3/kv/put", put, request_id(), write=True)
        response = await self._in_order(key, lambda: self._write(request, put, ttl))
        return int(response.get("header", {}).get("revision", 0))

    async def put_if_absent(self, key: Data, value: Data, ttl: float | None = None) -> bool:
        """Creates a key as `put` does, or returns False if it exists."""

        async def create() -> bool:
            # The read spares the usual loser of a race three writes.
            if ttl is not None and wire.seconds("ttl", ttl, positive=True) and await self.get(key):
                return False
            return await self._swap(key, None, value, ttl)

        return await self._in_order(key, create)

    async def delete(self, key: Data) -> bool:
        """Deletes a key and returns whether it existed."""
        body = {"key": wire.encode("key", key)}
        response = await self._in_order(key, lambda: self._engine().write("/v3/kv/deleterange", body))
        return int(response.get("deleted", 0)) > 0

    async def list(self, prefix: Data) -> builtins.list[KeyValue]:
        """Returns the keys with a prefix in key order. All pages are read at one revision."""
        body = {**wire.prefix_range(prefix), "limit": _PAGE_SIZE}
        found: builtins.list[KeyValue] = []
        while True:
            page = await self._engine().read("/v3/kv/range", body)
            found += map(_key_value, page.get("kvs", ()))
            if not page.get("more"):
                return found
            body.setdefault("revision", page["header"]["revision"])
            body["key"] = wire.encode("key", found[-1].key + b"\0")

    async def compare_and_swap(self, key: Data, expected: Data | KeyValue | None, value: Data) -> bool:
        """Writes a key if it has the expected state, and returns whether it did.

        `expected` is a value, a `KeyValue` whose revision must still be current, or None if the key must not exist.
        """
        return await self._in_order(key, lambda: self._swap(key, expected, value, None))

    def watch(self, key: Data, *, prefix: bool = False, from_revision: int | None = None) -> Watch:
        """Watches a key, or all keys with that prefix. `from_revision` is inclusive, and defaults to the next one."""
        keys = wire.prefix_range(key) if prefix else {"key": wire.encode("key", key)}
        return Watch(self._engine, keys, None if from_revision is None else wire.count("from_revision", from_revision))

    async def _in_order[T](self, key: Data, write: Callable[[], Awaitable[T]]) -> T:
        # The names of pushes do not start with a slash.
        return await self._engine().call_order.run([f"/{wire.encode('key', key)}"], write)

    async def _swap(self, key: Data, expected: Data | KeyValue | None, value: Data, ttl: float | None) -> bool:
        compare = {"key": wire.encode("key", key), "result": "EQUAL"}
        if expected is None or isinstance(expected, KeyValue):
            compare.update(target="MOD", mod_revision=str(expected.revision if expected else 0))
        else:
            compare.update(target="VALUE", value=wire.encode("expected", expected))
        put = wire.put_op(key, value)
        request = Request("/v3/kv/txn", {"compare": [compare], "success": [put]}, request_id(), write=True)
        return bool((await self._write(request, put["request_put"], ttl)).get("succeeded"))

    async def _write(self, request: Request, put: Json, ttl: float | None) -> Json:
        """Sends a request that contains `put`, with a lease of its own if there is a TTL."""
        if ttl is None:
            return await self._engine().send(request)
        for _ in range(2):
            try:
                return await self._write_with_lease(request, put, ttl)
            except Lost:  # The lease expired before the write arrived.
                if request.in_doubt:
                    break
                request = Request(request.path, request.body, request_id(), write=True)
        message = f"the TTL of {ttl:g} s passed before the write"
        if request.in_doubt:
            raise OutcomeUnknown(f"{message} was confirmed, and an earlier attempt may have taken effect")
        raise Unavailable(f"{message} reached the cluster")

    async def _write_with_lease(self, request: Request, put: Json, ttl: float) -> Json:
        engine = self._engine()
        # Sessions are the leases with a TTL in milliseconds. Nothing renews this one.
        body = {"ttl_ms": wire.millis("ttl", ttl, positive=True), "label": engine.config.label or default_label()}
        lease = put["lease"] = (await engine.send(Request("/v1/session/open", body)))["session"]
        conditional, used = request.body is not put, False

        async def revoke() -> None:
            with contextlib.suppress(BatonError):
                await engine.send(Request("/v1/session/close", {"session": lease}))

        try:
            response = await engine.send(request)
            used = not conditional or bool(response.get("succeeded"))
            return response
        finally:
            # If an overwrite has taken effect unconfirmed, revoking its lease would leave neither value.
            if not used and (conditional or not request.in_doubt):
                await wait_any(now() + CLEANUP_TIMEOUT, engine.spawn(revoke()))


def _key_value(found: Json) -> KeyValue:
    return KeyValue(
        base64.b64decode(found["key"]), base64.b64decode(found.get("value", "")), int(found["mod_revision"])
    )
