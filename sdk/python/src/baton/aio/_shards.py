"""Shard groups: configuration, workers and routing."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import TypedDict, Unpack

from .._core import wire
from .._core.engine import EngineRef
from .._core.wire import Json
from ..errors import Invalid
from ..sharding import ShardFailure, ShardGroupInfo, ShardOwner, ShardOwners, ShardWorkerInfo
from ._shard_worker import Shard, ShardWorker
from ._view import View


class ShardConfig(TypedDict, total=False):
    """Keyword arguments that configure a shard group. Durations are in seconds."""

    count: int
    """Number of shards, which are named "0", "1" and so on."""
    names: Iterable[str]
    """Names of the shards, instead of a count."""
    drain_timeout: float
    """How long an owner may keep a shard after a handoff is requested. Default: 30."""
    rejoin_delay: float
    """How long the shards of a departed worker wait for a worker with the same ID. Default: 0."""


def encode_config(config: ShardConfig) -> Json:
    for name in config:
        if name not in ShardConfig.__annotations__:
            raise TypeError(f"unknown shard option {name!r}: the options are {', '.join(ShardConfig.__annotations__)}")
    body: Json = {}
    if "count" in config:
        body["count"] = wire.count("count", config["count"])
    if "names" in config:
        body["names"] = wire.many("names", config["names"])
        if not body["names"] or "count" in config:
            raise Invalid(f"invalid names {body['names']!r:.60}: expected at least one name, and no count")
    if "drain_timeout" in config:
        body["drain_timeout_ms"] = wire.millis("drain_timeout", config["drain_timeout"])
    if "rejoin_delay" in config:
        body["rejoin_delay_ms"] = wire.millis("rejoin_delay", config["rejoin_delay"])
    return body


class ShardGroup:
    """A set of shards, each of which the server assigns to one worker."""

    def __init__(self, engine: EngineRef, name: str, config: ShardConfig) -> None:
        self._engine = engine
        self._name = name
        self._initial = encode_config(config)
        if self._initial and not self._initial.keys() & {"count", "names"}:
            raise Invalid(f"shard group {name!r} has timeouts but no count or names: to change it, call configure()")

    def worker(
        self,
        handler: Callable[[Shard], Awaitable[object]],
        *,
        worker_id: str | None = None,
        address: str = "",
        weight: int = 1,
        stall_timeout: float | None = None,
    ) -> ShardWorker:
        """Returns a worker that calls `handler` concurrently for each shard it owns.

        A stable `worker_id` gets its shards back within the group's `rejoin_delay`. Routers see `address`.
        With `stall_timeout`, the worker gives up a shard whose handler does not call `heartbeat` for that many seconds.
        """
        if not callable(handler):
            raise Invalid(f"invalid handler {handler!r}: expected a coroutine function")
        return ShardWorker(self._engine, self._name, self._prepare, handler, worker_id, address, weight, stall_timeout)

    async def run(
        self,
        handler: Callable[[Shard], Awaitable[object]],
        *,
        worker_id: str | None = None,
        address: str = "",
        weight: int = 1,
        stall_timeout: float | None = None,
    ) -> None:
        """Runs a worker until the client is closed. Cancellation stops the worker gracefully."""
        async with self.worker(
            handler, worker_id=worker_id, address=address, weight=weight, stall_timeout=stall_timeout
        ) as worker:
            await worker.wait()
        await self._engine().finish_close(asyncio.current_task())

    async def _prepare(self) -> None:
        if self._initial:
            await self._write("set", config=self._initial, create_only=True)
        else:
            await self.info()

    async def _write(self, verb: str, **fields: object) -> Json:
        return await self._engine().write(f"/v1/shards/{verb}", {"group": self._name, **fields})

    async def configure(self, **config: Unpack[ShardConfig]) -> bool:
        """Creates the group or changes the given settings. Returns whether anything changed."""
        return await self._set(encode_config(config))

    async def _set(self, config: Json) -> bool:
        return bool((await self._write("set", config=config)).get("changed"))

    async def info(self) -> ShardGroupInfo:
        """Returns the configuration and the workers. Raises `NotFound` if the group does not exist."""
        found = await self._engine().read("/v1/shards/get", {"group": self._name})
        config = found.get("config", {})
        return ShardGroupInfo(
            config.get("count", 0),
            tuple(config.get("names", ())),
            config.get("drain_timeout_ms", 30_000) / 1000,
            config.get("rejoin_delay_ms", 0) / 1000,
            tuple(map(_worker_info, found.get("workers", ()))),
            found.get("unowned", 0),
            tuple(map(_failure, found.get("failures", ()))),
        )

    async def drain(self, worker_id: str, *, undo: bool = False) -> bool:
        """Moves a worker's shards away and gives it no more, or undoes that. Returns whether it is a member."""
        return bool((await self._write("drain", worker=worker_id, undo=undo)).get("is_member"))

    async def delete(self) -> None:
        """Deletes the group. Raises `Conflict` while it has a worker or an owner."""
        await self._write("delete")

    async def owner(self, shard: str) -> ShardOwner | None:
        """Returns the owner of a shard, if it has one."""
        return await self._find({"shard": shard})

    async def owner_of(self, key: str) -> ShardOwner | None:
        """Returns the owner of a key's shard, if it has one. The group must have counted shards."""
        return await self._find({"key": key})

    async def _find(self, target: Json) -> ShardOwner | None:
        found = await self._engine().read("/v1/shards/owner", {"group": self._name, **target})
        return _owner(found["owner"]) if "owner" in found else None

    def watch(self) -> View[ShardOwners]:
        """Follows the owners, for lookups without IO."""
        known = ShardOwners(0, {})

        def apply(changes: Json) -> ShardOwners:
            nonlocal known
            if changes.get("snapshot"):
                known = ShardOwners(0, {})
            owners = dict(known.by_shard)
            for removed in changes.get("removed", ()):
                owners.pop(removed, None)
            owners.update((owner.shard, owner) for owner in map(_owner, changes.get("owners", ())))
            known = ShardOwners(changes["config"].get("count", 0) if "config" in changes else known.count, owners)
            return known

        return View(self._engine, "/v1/shards/watch", {"group": self._name}, apply)


def _owner(found: Json) -> ShardOwner:
    token = int(found["fencing_token"])
    return ShardOwner(found["shard"], found["worker"], found.get("address", ""), token, found.get("state", "OWNED"))


def _failure(found: Json) -> ShardFailure:
    return ShardFailure(found["shard"], found["worker"], found.get("error", ""), found.get("count", 0))


def _worker_info(found: Json) -> ShardWorkerInfo:
    worker = found["worker"]
    return ShardWorkerInfo(
        worker["id"],
        worker.get("address", ""),
        worker.get("weight", 1),
        "session" in found,
        found.get("shards", 0),
        found.get("draining", False),
    )
