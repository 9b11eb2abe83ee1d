"""The asyncio client."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Unpack

from .._core import wire
from .._core.claimant import Claimant
from .._core.config import Options, load
from .._core.engine import EngineRef
from .._core.transport import CAPABILITIES
from ..records import Capabilities, Health, SessionState
from ._election import Election, check_listener
from ._keys import Keys
from ._locks import Lock, ReadWriteLock, Semaphore
from ._middleware import route, wrap
from ._once import Once
from ._primitives import Barrier, Counter, Latch, RateLimiter
from ._queue import Queue
from ._services import Group, Service
from ._shards import ShardConfig, ShardGroup
from ._unfinished import checked
from ._view import View
from ._worker import Handler, Middleware, Worker, WorkerOptions


class Client:
    """A connection to a cluster for the tasks of one event loop. Creating a client does no IO.

    The session is renewed on that event loop, so blocking the loop for most of the TTL loses all holds.
    A client is pickled as its settings, and each unpickled client has a session of its own. An unpickled client
    without a hold closes itself when its event loop ends, or once it is unreferenced and has no running work.
    """

    def __init__(self, endpoints: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        self._engine = EngineRef(load(endpoints, options))
        self.kv: Keys = Keys(self._engine)
        """The key-value store."""

    def __repr__(self) -> str:
        return f"<Baton client of {', '.join(map(str, self._engine().config.endpoints))}>"

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Stops workers, candidates and waiters, waits for running work, and ends the session. Idempotent.

        An unreleased hold from `acquire` then gets the loss signal, and one stop margin for its release. Such a hold,
        and work that outlasts `close_timeout`, expire with the session. From inside a block, callback or handler, only
        begins the shutdown, which finishes when that work ends.
        """
        await self._engine().close(asyncio.current_task())

    @property
    def state(self) -> SessionState:
        """The state of the session. Reads the clock and does no IO."""
        return self._engine().state()

    @property
    def session_id(self) -> int | None:
        """The ID of the live session, as in `Participant.session`, or None. Does no IO."""
        return self._engine().session_id()

    def on_state(self, listener: Callable[[SessionState], object]) -> Callable[[], None]:
        """Passes each later state to a plain function, on the event loop. Returns a function that unsubscribes."""
        return self._engine.observers.subscribe(check_listener("listener", listener))

    async def health(self, timeout: float = 2) -> Health:
        """Checks the session and returns any error. Does no IO while a session lives, and otherwise opens one."""
        return await self._engine().check_health(timeout)

    def lock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        also: Iterable[str] = (),
        value: str = "",
        max_hold: float | None = None,
        background_release: bool = False,
    ) -> Lock:
        """Returns an exclusive lock. `timeout=0` tries once. The locks in `also` are acquired with it, all or none.

        A hold is lost `max_hold` seconds after its grant, and released one stop margin later, even under its work.
        With `background_release`, a release returns at once, and reports only a loss that the client already knows of.
        It travels with the next acquisition, or alone after 1 ms, so a lock costs a busy caller one round trip.
        """
        body = {"lock": name, "also": wire.many("also", also), "value": value}
        return Lock(Claimant(self._engine, body, timeout, max_hold=max_hold, background_release=background_release))

    def rlock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        value: str = "",
        max_hold: float | None = None,
        background_release: bool = False,
    ) -> Lock:
        """Returns an exclusive lock that its holder can acquire again through the same object."""
        return Lock(
            Claimant(
                self._engine,
                {"lock": name, "value": value},
                timeout,
                reentrant=True,
                max_hold=max_hold,
                background_release=background_release,
            )
        )

    def rwlock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        value: str = "",
        max_hold: float | None = None,
        background_release: bool = False,
    ) -> ReadWriteLock:
        """Returns a lock with a shared `read` mode and an exclusive `write` mode."""
        return ReadWriteLock(self._engine, name, timeout, value, max_hold, background_release)

    def semaphore(
        self,
        name: str,
        limit: int,
        *,
        permits: int = 1,
        timeout: float | None = None,
        value: str = "",
        max_hold: float | None = None,
        background_release: bool = False,
    ) -> Semaphore:
        """Returns a semaphore. If it has another limit, that one applies and a warning is logged: see `set_limit`."""
        body = {"semaphore": name, "limit": wire.count("limit", limit), "permits": wire.count("permits", permits)}
        return Semaphore(
            Claimant(
                self._engine,
                {**body, "value": value},
                timeout,
                max_hold=max_hold,
                background_release=background_release,
            )
        )

    def election(self, name: str) -> Election:
        """Returns an election."""
        return Election(self._engine, name)

    def once(self, name: str) -> Once:
        """Returns a run-once task."""
        return Once(self._engine, name)

    def queue(self, name: str) -> Queue:
        """Returns a job queue."""
        return Queue(self._engine, name)

    def worker(
        self,
        handlers: Mapping[str, Handler],
        *,
        weights: Mapping[str, int] | None = None,
        middleware: Sequence[Middleware] = (),
        **options: Unpack[WorkerOptions],
    ) -> Worker:
        """Like `Queue.worker`, for several queues with one concurrency budget. `handlers` has one entry per queue.

        The queues that have jobs are served in proportion to their `weights`, which default to 1.
        """
        handler, queues = route(handlers, weights)
        return Worker(self._engine, next(iter(queues)), wrap(handler, middleware, checked), options, weights=queues)

    async def work_queues(
        self,
        handlers: Mapping[str, Handler],
        *,
        weights: Mapping[str, int] | None = None,
        middleware: Sequence[Middleware] = (),
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Runs a `worker` until the client is closed. Cancelling the call stops the worker gracefully."""
        await self.worker(handlers, weights=weights, middleware=middleware, **options)._work()

    def shards(self, name: str, **config: Unpack[ShardConfig]) -> ShardGroup:
        """Returns a shard group. Its workers create it with `config` if it does not exist; see `configure`."""
        return ShardGroup(self._engine, name, config)

    def barrier(self, name: str) -> Barrier:
        """Returns a barrier."""
        return Barrier(self._engine, name)

    def latch(self, name: str, count: int) -> Latch:
        """Returns a latch that opens after `count` arrivals."""
        return Latch(self._engine, name, count)

    def counter(self, name: str) -> Counter:
        """Returns a counter."""
        return Counter(self._engine, name)

    def rate_limiter(self, name: str, limit: int, *, period: float = 1, burst: int | None = None) -> RateLimiter:
        """Returns a limiter of `limit` permits per `period` seconds. `burst` defaults to `limit`."""
        return RateLimiter(self._engine, name, limit, period, burst)

    def service(self, name: str) -> Service:
        """Returns a service, for registration and discovery."""
        return Service(self._engine, name)

    def group(self, name: str) -> Group:
        """Returns a group."""
        return Group(self._engine, name)

    def config(self, prefix: str) -> View[dict[str, str]]:
        """Follows the values under a prefix, by key without the prefix."""
        return View(self._engine, "/v1/follow", {"prefix": prefix}, lambda message: dict(message.get("values", {})))

    async def capabilities(self) -> Capabilities:
        """Returns the version, features and limits of the current endpoint, however old."""
        found = await self._engine().read(CAPABILITIES, {})
        return Capabilities(
            found.get("version", ""),
            frozenset(found.get("features", ())),
            frozenset(found.get("paths", ())),
            found.get("min_ttl_ms", 0) / 1000,
            int(found.get("max_request_bytes", 0)),
        )
