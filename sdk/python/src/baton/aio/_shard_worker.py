"""Shard workers."""

import asyncio
import math
import os
import traceback
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from typing import Any

from .._core import wire
from .._core.claimant import Claimant, Ticket
from .._core.effect import Effect
from .._core.engine import EngineRef
from .._core.hold import Entry
from .._core.log import log
from .._core.pickling import ProcessLocal
from .._core.retries import Retries, is_transient
from .._core.shard_sync import Ownership, ShardSync
from .._core.timing import ALLOWANCE, Signal, backoff, now, uncancellable, wait_any
from .._core.work import current_enclosure
from ..errors import BatonError, Closed, Conflict, Handoff, Lost
from ..records import Data
from ._locks import Hold
from ._worker import is_handler_of

# How long a shard waits for a handler that has lost its ownership, before the worker gives the shard up.
_HANDLER_WAIT = 2.0


class Shard(ProcessLocal):
    """An owned shard. A loss cancels its handler. A handoff does not, so that the handler can finish its work."""

    _refusal = ("an owned shard", "pass its id and token")

    def __init__(self, engine: EngineRef, ownership: Ownership) -> None:
        self._ownership = ownership
        self._hold = Hold(Claimant(engine, {"shard": ownership.shard}, None), Ticket(None, block=False), ownership)
        self.id: str = ownership.shard
        """Name of the shard. Counted shards are named "0", "1" and so on."""
        self.token: int = ownership.token
        """Fencing token, greater than that of every earlier owner."""
        self.lost: Signal = ownership.lost
        """Fires when the ownership is lost, or the handler has ended."""
        self.stopping: Signal = ownership.stopping
        """Fires when the handler should return, because of a handoff or a loss."""

    def __repr__(self) -> str:
        return f"<shard {self.id!r} with token {self.token}>"

    @property
    def time_left(self) -> float:
        """Seconds until `lost` fires unless a renewal succeeds, capped by any enclosing limit. 0 once lost or ended."""
        return self._ownership.time_left()

    def check(self) -> None:
        """Raises `Lost` if the ownership is unsafe, or `Handoff` if the shard must move. Does no IO."""
        self._ownership.check()
        if self._ownership.release_requested.is_set():
            raise Handoff(f"shard {self.id!r} is being handed off")

    def effect(self, name: str) -> Effect:
        """Returns a `with` block that reports a write to the resource `name` to `baton-chaos app`. Does not fence."""
        return self._hold.effect(name)

    def heartbeat(self) -> None:
        """Reports progress, which restarts the worker's `stall_timeout`. Does no IO."""
        self._ownership.heartbeat()

    async def put(self, key: Data, value: Data) -> None:
        """Writes a key, like `write`."""
        await self._hold.put(key, value)

    async def delete(self, key: Data) -> None:
        """Deletes a key, like `write`."""
        await self._hold.delete(key)

    async def write(
        self,
        *,
        put: Mapping[str, Data] | Mapping[bytes, Data] | Mapping[Data, Data] | None = None,
        delete: Iterable[Data] = (),
    ) -> None:
        """Writes and deletes keys in one fenced transaction, also during a handoff. Raises `Lost` after a loss."""
        await self._hold.write(put=put, delete=delete)


class ShardWorker(ProcessLocal):
    """A member of a shard group that runs a handler for each shard it owns. Start it with `await` or `async with`."""

    _refusal = ("a shard worker", "pass the shard group, and start a worker in the other process")

    def __init__(
        self,
        engine: EngineRef,
        group: str,
        prepare: Callable[[], Awaitable[object]],
        handler: Callable[[Shard], Awaitable[object]],
        worker_id: str | None,
        address: str,
        weight: int,
        stall_timeout: float | None = None,
    ) -> None:
        self.id: str = f"~{os.urandom(8).hex()}" if worker_id is None else worker_id
        """The worker's ID in the group."""
        self._engine = engine
        self._group = group
        self._prepare = prepare
        self._handler = handler
        self._registration = {"id": self.id, "address": address, "weight": wire.count("weight", weight)}
        self._stall_timeout = stall_timeout
        if stall_timeout is not None:
            wire.seconds("stall_timeout", stall_timeout, positive=True)
        # The running handler of each shard, which can outlive its ownership.
        self._handlers: dict[str, asyncio.Task[Exception | None]] = {}
        self._started = False
        self._error: Exception | None = None
        self._retries = Retries(f"worker {self.id!r} of shard group {group!r}")
        # Whether a caller waits for the worker's end, and can therefore be told of a permanent error.
        self._is_awaited = False
        self._stopping = Signal()
        self._finished = Signal()

    def __await__(self) -> Generator[Any, None, ShardWorker]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> ShardWorker:
        engine = self._engine()
        engine.ensure_open()
        if engine.stopping.is_set():
            raise Closed("the client is closing")
        if not self._started:
            for other in engine.workers:
                # Both would share the session, and therefore every ownership.
                if isinstance(other, ShardWorker) and (other._group, other.id) == (self._group, self.id):
                    raise Conflict(f"the client already runs worker {self.id!r} in shard group {self._group!r}")
            self._started = True
            engine.workers[self] = 0
            self._enclosure = current_enclosure()
            engine.spawn(self._run())
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.stop()

    async def stop(self) -> None:
        """Leaves the group and hands off every shard. If a handler calls this method, it only begins the stop."""
        self._stopping._set()
        if self in self._engine().workers and not is_handler_of(self):
            await self._finished.wait()

    async def wait(self) -> None:
        """Waits until the worker has stopped. From now on, an error such as `Denied` stops it and is raised."""
        self._is_awaited = True
        await self._finished.wait()
        if self._error:
            raise self._error

    def _fail(self, error: Exception) -> None:
        log.warning("worker %r of shard group %r is stopping: %s", self.id, self._group, error)
        self._error = self._error or error
        self._stopping._set()

    def _retry_or_fail(self, error: Exception) -> None:
        if self._is_awaited or (isinstance(error, Lost) and error.code == "REPLACED"):
            self._fail(error)
        else:
            log.warning("worker %r of shard group %r has failed; retrying: %s", self.id, self._group, error)
            self._retries.fail(error)

    async def _run(self) -> None:
        engine = self._engine()
        engine.stopping._subscribe(self._stopping._set)
        engine.health_checks.add(self._retries.error)
        self._enclosure.watch(self._fail)
        terms: set[asyncio.Task[None]] = set()
        try:
            while entry := await self._join():
                # Handlers that outlive their session must not delay the next term.
                term = engine.spawn(self._serve(entry))
                terms.add(term)
                term.add_done_callback(terms.discard)
                await wait_any(math.inf, term, entry.session.ended)
        except Exception as error:
            self._fail(error)
        finally:
            self._stopping._set()
            if terms:
                # A copy, because the set can become empty before the wait starts.
                await uncancellable(asyncio.wait(tuple(terms)))
            engine.stopping._unsubscribe(self._stopping._set)
            engine.health_checks.discard(self._retries.error)
            self._enclosure.unwatch()
            del engine.workers[self]
            self._finished._set()

    async def _join(self) -> Entry | None:
        """Joins the group through any outage. Returns None once the worker is stopping."""
        failures = 0
        while not self._stopping.is_set():
            if self._retries.error() and await self._stopping.wait(self._retries.delay()):
                break
            try:
                await self._prepare()
                body = {"shard_group": self._group, "worker": self._registration}
                return await self._engine().acquire(body, None, self._stopping, on_queued=self._retries.recover)
            except Closed:
                break
            except BatonError as error:
                if not is_transient(error) or (isinstance(error, Lost) and error.code == "REPLACED"):
                    self._retry_or_fail(error)
                    continue
                log.warning("cannot join shard group %r; retrying: %s", self._group, error)
                await wait_any(now() + backoff(failures), self._stopping)
                failures += 1
        return None

    async def _serve(self, membership: Entry) -> None:
        """Serves one membership, until all of its handlers have returned."""
        engine, session = self._engine(), membership.session
        tasks: set[asyncio.Task[None]] = set()

        def start(ownership: Ownership) -> None:
            ownership.depend_on(self._enclosure.tenures)
            task = engine.spawn(self._own(sync, ownership))
            tasks.add(task)
            task.add_done_callback(tasks.discard)

        async def follow() -> None:
            try:
                await sync.run()
            except Exception as error:
                self._retry_or_fail(error)

        sync = ShardSync(engine, session, self._group, self.id, start)
        following = engine.spawn(follow())
        with session.pinned():
            try:
                await wait_any(math.inf, self._stopping, membership.lost, following)
                if (loss := membership.error()) and loss.code == "REPLACED":
                    self._fail(loss)
                # Leaving first keeps the released shards from being granted to this worker again.
                await membership.release(ALLOWANCE)
                sync.leave()
                await following
            finally:
                following.cancel()
                if tasks:
                    await uncancellable(asyncio.wait(tuple(tasks)))

    async def _own(self, sync: ShardSync, ownership: Ownership) -> None:
        deadline, error = now() + _HANDLER_WAIT, ""
        while (previous := self._handlers.get(ownership.shard)) and not previous.done():
            if ownership.stopping.is_set():
                break
            if not await wait_any(deadline, previous, ownership.stopping):
                error = "the handler of an earlier ownership is still running"
                log.warning("giving up shard %r of group %r: %s", ownership.shard, self._group, error)
                break
        ownership.signal_loss()
        if not error:
            if not ownership.stopping.is_set() and not self._stopping.is_set():
                error = await self._handle(sync, ownership)
            else:
                await ownership.stopping.wait()
        ownership.end_run()
        await sync.release(ownership, error or ownership.own_fault())

    async def _handle(self, sync: ShardSync, ownership: Ownership) -> str:
        """Runs the handler. Returns the error to report if it ended without being asked to."""
        shard = Shard(self._engine, ownership)
        if self._stall_timeout:
            ownership.expect_heartbeats(self._stall_timeout)
        with self._engine().handling(self, f"shard {shard.id!r} of group {self._group!r}", ownership):
            handler = self._handlers[shard.id] = asyncio.ensure_future(self._call(shard))
            try:
                while not await wait_any(ownership.expiry, handler, ownership.lost):
                    ownership.signal_loss()
            finally:
                if handler.cancel():
                    ownership.lose(Lost("the worker was cancelled", "RELEASED"))
                    await uncancellable(self._outwait(sync, ownership, handler))
                if self._handlers.get(shard.id) is handler:
                    del self._handlers[shard.id]
        raised = None if handler.cancelled() else handler.result()
        if loss := ownership.error():
            log.warning("shard %r of group %r is lost: %s", shard.id, self._group, loss)
        asked = bool(loss) or ownership.stopping.is_set()
        if raised and not (asked and isinstance(raised, (Handoff, Lost))):
            log.error("the handler of shard %r of group %r failed", shard.id, self._group, exc_info=raised)
        elif not asked:
            log.warning("the handler of shard %r of group %r returned without being asked to", shard.id, self._group)
        if asked:
            return ""
        if raised:
            return "".join(traceback.format_exception_only(type(raised), raised)).strip()
        return "the handler returned early"

    async def _outwait(self, sync: ShardSync, ownership: Ownership, handler: asyncio.Task[Exception | None]) -> None:
        """Waits for the handler of a lost ownership, but does not let it keep the shard from moving."""
        error, wait, session = ownership.own_fault(), _HANDLER_WAIT, ownership.session
        if (loss := ownership.loss()) and loss.code == "SUSPENDED":
            # A confirmed session would keep the shard forever.
            error, wait = "the handler has not stopped after a suspension", session.grace
        if error and not await wait_any(now() + max(wait, session.stop_margin), handler):
            log.warning("giving up shard %r of group %r, whose handler hangs: %s", ownership.shard, self._group, error)
            await sync.release(ownership, error)
        await wait_any(math.inf, handler)

    async def _call(self, shard: Shard) -> Exception | None:
        try:
            await self._handler(shard)
        except Exception as raised:
            return raised
        return None
