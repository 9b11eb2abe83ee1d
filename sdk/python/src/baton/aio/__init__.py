"""The asyncio API. Errors and records are those of `baton`."""

from .._core.timing import Signal
from ._candidate import Candidate
from ._client import Client
from ._election import Election
from ._job import Job
from ._keys import Keys
from ._locks import Hold, Lock, ReadWriteLock, Semaphore
from ._once import Once
from ._primitives import Barrier, Counter, Latch, RateLimiter
from ._queue import Queue
from ._services import Group, Membership, Registration, Service
from ._shard_worker import Shard, ShardWorker
from ._shards import ShardGroup
from ._view import View
from ._watch import Watch
from ._worker import Handler, Middleware, Worker

__all__ = [
    "Barrier",
    "Candidate",
    "Client",
    "Counter",
    "Election",
    "Group",
    "Handler",
    "Hold",
    "Job",
    "Keys",
    "Latch",
    "Lock",
    "Membership",
    "Middleware",
    "Once",
    "Queue",
    "RateLimiter",
    "ReadWriteLock",
    "Registration",
    "Semaphore",
    "Service",
    "Shard",
    "ShardGroup",
    "ShardWorker",
    "Signal",
    "View",
    "Watch",
    "Worker",
]
