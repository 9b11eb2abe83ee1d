"""Shard groups, and workers whose handlers run in threads."""

import asyncio
import contextvars
import functools
import inspect
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import Unpack

from .. import aio
from .._core import wire
from .._core.effect import Effect
from .._core.pickling import ProcessLocal
from .._core.threads import this_thread
from .._core.timing import uncancellable
from ..aio._shards import ShardConfig, encode_config
from ..errors import Invalid
from ..records import Data
from ..sharding import ShardGroupInfo, ShardOwner, ShardOwners
from .recipes import View
from .runner import Runner, Signal, Threads


class Shard:
    """An owned shard. Its handler should call `check` regularly, or wait for `stopping`."""

    def __init__(self, run: Runner, inner: aio.Shard) -> None:
        self._run = run
        self._inner = inner
        self.id: str = inner.id
        """Name of the shard. Counted shards are named "0", "1" and so on."""
        self.token: int = inner.token
        """Fencing token, greater than that of every earlier owner."""
        self.lost: Signal = Signal(inner.lost)
        """Fires when the ownership is lost, or the handler has ended."""
        self.stopping: Signal = Signal(inner.stopping)
        """Fires when the handler should return, because of a handoff or a loss."""

    def __repr__(self) -> str:
        return repr(self._inner)

    @property
    def time_left(self) -> float:
        """Seconds until `lost` fires unless a renewal succeeds, capped by any enclosing limit. 0 once lost or ended."""
        return self._inner.time_left

    def check(self) -> None:
        """Raises `Lost` if the ownership is unsafe, or `Handoff` if the shard must move. Does no IO."""
        self._inner.check()

    def effect(self, name: str) -> Effect:
        """Returns a `with` block that reports a write to the resource `name` to `baton-chaos app`. Does not fence."""
        return self._inner.effect(name)

    def heartbeat(self) -> None:
        """Reports progress, which restarts the worker's `stall_timeout`. Does no IO."""
        self._inner.heartbeat()

    def put(self, key: Data, value: Data) -> None:
        """Writes a key, like `write`."""
        self._run(lambda: self._inner.put(key, value))

    def delete(self, key: Data) -> None:
        """Deletes a key, like `write`."""
        self._run(lambda: self._inner.delete(key))

    def write(
        self,
        *,
        put: Mapping[str, Data] | Mapping[bytes, Data] | Mapping[Data, Data] | None = None,
        delete: Iterable[Data] = (),
    ) -> None:
        """Writes and deletes keys in one fenced transaction, also during a handoff. Raises `Lost` after a loss."""
        keys = wire.many("delete", delete)
        self._run(lambda: self._inner.write(put=put, delete=keys))


class ShardWorker(ProcessLocal):
    """A member of a shard group that runs a handler, in a thread of its own, for each shard it owns."""

    _refusal = aio.ShardWorker._refusal

    def __init__(
        self,
        run: Runner,
        group: aio.ShardGroup,
        handler: Callable[[Shard], object],
        worker_id: str | None,
        address: str,
        weight: int,
        stall_timeout: float | None = None,
    ) -> None:
        if not callable(handler) or inspect.iscoroutinefunction(handler):
            raise Invalid(f"invalid handler {handler!r}: expected a plain function; use baton.aio for coroutines")
        self._run = run
        self._handler = handler
        self._inner = group.worker(
            self._dispatch, worker_id=worker_id, address=address, weight=weight, stall_timeout=stall_timeout
        )
        self.id: str = self._inner.id
        """The worker's ID in the group."""
        self._threads = threads = Threads("baton-shard", sys.maxsize)
        self._inner._finished._subscribe(threads.shut_down)
        run.loop.pools.add(threads)
        run.start(self._inner, self._inner.stop)

    def __enter__(self) -> ShardWorker:
        return self

    def __exit__(self, *raised: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Leaves the group and hands off every shard. If a handler calls this method, it only begins the stop."""

        async def stop() -> bool:
            await self._inner.stop()
            return self._inner._finished.is_set()

        if self._run.clean_up(stop):
            self._threads.join()
            self._run.loop.pools.discard(self._threads)

    def wait(self) -> None:
        """Waits until the worker has stopped. From now on, an error such as `Denied` stops it and is raised."""
        self._run(self._inner.wait)

    async def _dispatch(self, shard: aio.Shard) -> None:
        loop = asyncio.get_running_loop()
        outcome: asyncio.Future[BaseException | None] = loop.create_future()
        context = contextvars.copy_context()
        self._threads.submit(lambda: loop.call_soon_threadsafe(outcome.set_result, context.run(self._call, shard)))
        # A thread cannot be cancelled, and the worker must know when the handler has returned.
        raised = await uncancellable(outcome)
        if isinstance(raised, Exception):
            raise raised
        if raised:
            raise RuntimeError(f"the handler raised {raised!r}") from raised

    def _call(self, shard: aio.Shard) -> BaseException | None:
        try:
            self._handler(Shard(self._run, shard))
        except BaseException as raised:
            return raised
        return None


class ShardGroup:
    """A set of shards, each of which the server assigns to one worker."""

    def __init__(self, run: Runner, inner: aio.ShardGroup) -> None:
        self._run = run
        self._inner = inner

    def worker(
        self,
        handler: Callable[[Shard], object],
        *,
        worker_id: str | None = None,
        address: str = "",
        weight: int = 1,
        stall_timeout: float | None = None,
    ) -> ShardWorker:
        """Starts a worker in the background, which calls `handler` concurrently for each shard it owns.

        A stable `worker_id` gets its shards back within the group's `rejoin_delay`. Routers see `address`.
        With `stall_timeout`, the worker gives up a shard whose handler does not call `heartbeat` for that many seconds.
        """
        return ShardWorker(self._run, self._inner, handler, worker_id, address, weight, stall_timeout)

    def run(
        self,
        handler: Callable[[Shard], object],
        *,
        worker_id: str | None = None,
        address: str = "",
        weight: int = 1,
        stall_timeout: float | None = None,
    ) -> None:
        """Runs a worker until the client is closed. `KeyboardInterrupt` stops the worker gracefully."""
        with self.worker(
            handler, worker_id=worker_id, address=address, weight=weight, stall_timeout=stall_timeout
        ) as worker:
            worker.wait()
        self._run(functools.partial(self._inner._engine().finish_close, this_thread()))

    def configure(self, **config: Unpack[ShardConfig]) -> bool:
        """Creates the group or changes the given settings. Returns whether anything changed."""
        encoded = encode_config(config)
        return self._run(lambda: self._inner._set(encoded))

    def info(self) -> ShardGroupInfo:
        """Returns the configuration and the workers. Raises `NotFound` if the group does not exist."""
        return self._run(self._inner.info)

    def drain(self, worker_id: str, *, undo: bool = False) -> bool:
        """Moves a worker's shards away and gives it no more, or undoes that. Returns whether it is a member."""
        return self._run(lambda: self._inner.drain(worker_id, undo=undo))

    def delete(self) -> None:
        """Deletes the group. Raises `Conflict` while it has a worker or an owner."""
        self._run(self._inner.delete)

    def owner(self, shard: str) -> ShardOwner | None:
        """Returns the owner of a shard, if it has one."""
        return self._run(lambda: self._inner.owner(shard))

    def owner_of(self, key: str) -> ShardOwner | None:
        """Returns the owner of a key's shard, if it has one. The group must have counted shards."""
        return self._run(lambda: self._inner.owner_of(key))

    def watch(self) -> View[ShardOwners]:
        """Follows the owners, for lookups without IO. Waits for the first snapshot."""
        return View(self._run, self._inner.watch())
