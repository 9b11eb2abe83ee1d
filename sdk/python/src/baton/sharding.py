"""Plain values of shard groups, and the hash that maps a key to a shard. Durations are in seconds."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from ._core import wire
from .errors import Invalid
from .records import Data

_UINT64 = 2**64


def shard_of(key: Data, count: int) -> str:
    """Returns the ID of the shard of `key` among `count` shards. The result is the same in every Baton SDK."""
    wire.count("count", count)
    # The jump consistent hash (Lamping and Veach) of the key's 64-bit FNV-1a hash.
    state = 0xCBF29CE484222325
    for byte in wire.to_bytes("key", key):
        state = (state ^ byte) * 0x100000001B3 % _UINT64
    shard = jump = 0
    while jump < count:
        shard = jump
        state = (state * 2862933555777941757 + 1) % _UINT64
        jump = int((shard + 1) * (2**31 / ((state >> 33) + 1)))
    return str(shard)


@dataclass(frozen=True)
class ShardOwner:
    """The owner of a shard. A later owner has a higher token."""

    shard: str
    worker: str
    address: str
    token: int
    state: Literal["OWNED", "RELEASING", "REVOKED"]


@dataclass(frozen=True)
class ShardOwners:
    """The owners of a group's shards at one moment. `count` is 0 unless the group has counted shards."""

    count: int
    by_shard: Mapping[str, ShardOwner]

    def owner(self, shard: str) -> ShardOwner | None:
        """Returns the owner of a shard, if it has one."""
        if not isinstance(shard, str):
            raise Invalid(f"invalid shard {shard!r}: expected a str")
        return self.by_shard.get(shard)

    def owner_of(self, key: Data) -> ShardOwner | None:
        """Returns the owner of a key's shard, if it has one."""
        if not self.count:
            raise Invalid(f"cannot map key {key!r} to a shard: the group has named shards or does not exist")
        return self.owner(shard_of(key, self.count))


@dataclass(frozen=True)
class ShardWorkerInfo:
    """A worker that is a member, owns a shard or is drained. `shards` is the number that it owns."""

    id: str
    address: str
    weight: int
    is_member: bool
    shards: int
    draining: bool


@dataclass(frozen=True)
class ShardFailure:
    """A worker's recent failure to work on a shard. `count` is the number of consecutive failures."""

    shard: str
    worker: str
    error: str
    count: int


@dataclass(frozen=True)
class ShardGroupInfo:
    """The configuration and the workers of a group. `unowned` is the number of shards without an owner."""

    count: int
    names: tuple[str, ...]
    drain_timeout: float
    rejoin_delay: float
    workers: tuple[ShardWorkerInfo, ...]
    unowned: int
    failures: tuple[ShardFailure, ...] = ()
