"""Basic key operations."""

from __future__ import annotations

import base64
import builtins

from .._core import wire
from .._core.engine import EngineRef
from .._core.wire import Json
from ..records import Data, KeyValue

_PAGE_SIZE = 500


class Keys:
    """The key-value store. Reads are linearizable."""

    def __init__(self, engine: EngineRef) -> None:
        self._engine = engine

    async def get(self, key: Data) -> KeyValue | None:
        """Returns a key, or None if it does not exist."""
        found = (await self._engine().read("/v3/kv/range", {"key": wire.encode("key", key)})).get("kvs")
        return _key_value(found[0]) if found else None

    async def put(self, key: Data, value: Data) -> int:
        """Writes a key and returns the new revision."""
        response = await self._engine().write("/v3/kv/put", wire.put_op(key, value)["request_put"])
        return int(response.get("header", {}).get("revision", 0))

    async def delete(self, key: Data) -> bool:
        """Deletes a key and returns whether it existed."""
        response = await self._engine().write("/v3/kv/deleterange", {"key": wire.encode("key", key)})
        return int(response.get("deleted", 0)) > 0

    async def list(self, prefix: Data) -> builtins.list[KeyValue]:
        """Returns the keys with a prefix in key order. All pages are read at one revision."""
        start = wire.to_bytes("prefix", prefix)
        stem = start.rstrip(b"\xff")
        end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"
        body = {"key": wire.encode("prefix", start or b"\0"), "range_end": wire.encode("end", end), "limit": _PAGE_SIZE}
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
        compare = {"key": wire.encode("key", key), "result": "EQUAL"}
        if expected is None or isinstance(expected, KeyValue):
            compare.update(target="MOD", mod_revision=str(expected.revision if expected else 0))
        else:
            compare.update(target="VALUE", value=wire.encode("expected", expected))
        body = {"compare": [compare], "success": [wire.put_op(key, value)]}
        return bool((await self._engine().write("/v3/kv/txn", body)).get("succeeded"))


def _key_value(found: Json) -> KeyValue:
    return KeyValue(
        base64.b64decode(found["key"]), base64.b64decode(found.get("value", "")), int(found["mod_revision"])
    )
