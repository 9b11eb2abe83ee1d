"""Distributed locks, elections, job queues and service discovery with Baton. See `baton.aio` for asyncio."""

from . import aio
from ._core.config import Options
from ._threaded.client import Client
from ._threaded.jobs import Job, Queue, Worker
from ._threaded.locks import Election, Hold, Lock, ReadWriteLock, Semaphore
from ._threaded.recipes import (
    Barrier,
    Counter,
    Group,
    Keys,
    Latch,
    Membership,
    RateLimiter,
    Registration,
    Service,
    View,
)
from ._threaded.runner import Signal
from ._threaded.shards import Shard, ShardGroup, ShardWorker
from .aio._shards import ShardConfig
from .aio._worker import WorkerOptions
from .errors import (
    BatonError,
    Busy,
    Closed,
    Conflict,
    Deadlock,
    Denied,
    Handoff,
    Invalid,
    JobFailed,
    Lost,
    NotFound,
    OutcomeUnknown,
    QueueFull,
    QuotaExceeded,
    Unavailable,
    Unsupported,
)
from .records import Capabilities, DeadJob, Instance, KeyValue, Leader, NewJob, Pushed, QueuePolicy, QueueStats
from .sharding import ShardGroupInfo, ShardOwner, ShardOwners, ShardWorkerInfo, shard_of

__all__ = [
    "Barrier",
    "BatonError",
    "Busy",
    "Capabilities",
    "Client",
    "Closed",
    "Conflict",
    "Counter",
    "DeadJob",
    "Deadlock",
    "Denied",
    "Election",
    "Group",
    "Handoff",
    "Hold",
    "Instance",
    "Invalid",
    "Job",
    "JobFailed",
    "KeyValue",
    "Keys",
    "Latch",
    "Leader",
    "Lock",
    "Lost",
    "Membership",
    "NewJob",
    "NotFound",
    "Options",
    "OutcomeUnknown",
    "Pushed",
    "Queue",
    "QueueFull",
    "QueuePolicy",
    "QueueStats",
    "QuotaExceeded",
    "RateLimiter",
    "ReadWriteLock",
    "Registration",
    "Semaphore",
    "Service",
    "Shard",
    "ShardConfig",
    "ShardGroup",
    "ShardGroupInfo",
    "ShardOwner",
    "ShardOwners",
    "ShardWorker",
    "ShardWorkerInfo",
    "Signal",
    "Unavailable",
    "Unsupported",
    "View",
    "Worker",
    "WorkerOptions",
    "aio",
    "shard_of",
]
