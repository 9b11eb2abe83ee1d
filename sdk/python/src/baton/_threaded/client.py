"""The threaded client."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Unpack

from .. import aio
from .._core.config import Options
from .._core.threads import this_thread
from ..aio._middleware import route
from ..aio._shards import ShardConfig
from ..aio._worker import WorkerOptions
from ..errors import Closed
from ..records import Capabilities, Health, SessionState
from .handler import Handler, Middleware, check_handler, compose
from .jobs import Queue, Worker
from .locks import Election, Lock, Once, ReadWriteLock, Semaphore
from .recipes import Barrier, Counter, Group, Keys, Latch, RateLimiter, Service, View
from .runner import Runner
from .shards import ShardGroup


class Client:
    """A thread-safe connection to a cluster. Creating a client does no IO, and one client serves a whole process.

    `endpoints` is a list or a comma-separated string. It defaults to `BATON_ENDPOINTS`, and then to `127.0.0.1:2379`.
    See `Options` for the other arguments.

    A client is pickled as its settings, and each unpickled client has a session of its own. An unpickled client
    closes itself once it is unreferenced and has no hold or running work. Its hooks and push middleware must be
    picklable. Holds, jobs, workers and views cannot be pickled, so pass the token or the data instead.
    """

    def __init__(self, endpoints: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        self._inner = aio.Client(endpoints, **options)
        self._run = Runner()
        self._run.attach(self._inner._engine)
        self.kv: Keys = Keys(self._run, self._inner.kv)
        """The key-value store."""

    def __repr__(self) -> str:
        return repr(self._inner)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops workers, candidates and waiters, waits for running work, and ends the session. Idempotent.

        An unreleased hold from `acquire` then gets the loss signal, and one stop margin for its release. Such a hold,
        and work that outlasts `close_timeout`, expire with the session. From inside a block, callback, handler or a
        hold's listener, only begins the shutdown, which finishes when that work ends.
        """
        owner, loop = this_thread(), self._run.loop
        engine, is_listener = self._inner._engine(), loop.callbacks.is_current()

        async def close() -> bool:
            engine.shut_down._subscribe(loop.stop)
            await engine.close(owner, is_listener=is_listener)
            return engine.shut_down.is_set()

        if self._run.clean_up(close):
            loop.join(has_holds=engine.has_left_holds)

    @property
    def state(self) -> SessionState:
        """The state of the session. Reads the clock and does no IO."""
        return self._inner.state

    @property
    def session_id(self) -> int | None:
        """The ID of the live session, as in `Participant.session`, or None. Does no IO."""
        return self._inner.session_id

    def on_state(self, listener: Callable[[SessionState], object]) -> Callable[[], None]:
        """Passes each later state to `listener`, on the listeners' thread. Returns a function that unsubscribes."""
        return self._inner.on_state(listener)

    def health(self, timeout: float = 2) -> Health:
        """Checks the session and returns any error. Does no IO while a session lives, and otherwise opens one."""
        try:
            return self._run(lambda: self._inner.health(timeout))
        except Closed as error:
            return self._inner._engine().health(error)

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
        return Lock(
            self._run,
            self._inner.lock(
                name, timeout=timeout, also=also, value=value, max_hold=max_hold, background_release=background_release
            ),
        )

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
            self._run,
            self._inner.rlock(
                name, timeout=timeout, value=value, max_hold=max_hold, background_release=background_release
            ),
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
        return ReadWriteLock(
            self._run,
            self._inner.rwlock(
                name, timeout=timeout, value=value, max_hold=max_hold, background_release=background_release
            ),
        )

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
        return Semaphore(
            self._run,
            self._inner.semaphore(
                name,
                limit,
                permits=permits,
                timeout=timeout,
                value=value,
                max_hold=max_hold,
                background_release=background_release,
            ),
        )

    def election(self, name: str) -> Election:
        """Returns an election."""
        return Election(self._run, self._inner.election(name))

    def once(self, name: str) -> Once:
        """Returns a run-once task."""
        return Once(self._run, self._inner.once(name))

    def queue(self, name: str) -> Queue:
        """Returns a job queue."""
        return Queue(self._run, self._inner.queue(name))

    def worker(
        self,
        handlers: Mapping[str, Handler],
        *,
        weights: Mapping[str, int] | None = None,
        processes: bool = False,
        middleware: Sequence[Middleware] = (),
        **options: Unpack[WorkerOptions],
    ) -> Worker:
        """Like `Queue.worker`, for several queues with one concurrency budget. `handlers` has one entry per queue.

        The queues that have jobs are served in proportion to their `weights`, which default to 1.
        """
        handler, queues = route(handlers, weights)
        for each in handlers.values():
            check_handler(each)
        first = self._inner.queue(next(iter(queues)))
        return Worker(self._run, first, compose(handler, middleware), options, processes, queues)

    def work_queues(
        self,
        handlers: Mapping[str, Handler],
        *,
        weights: Mapping[str, int] | None = None,
        processes: bool = False,
        middleware: Sequence[Middleware] = (),
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Runs a `worker` until the client is closed. `KeyboardInterrupt` stops the worker gracefully."""
        self.worker(handlers, weights=weights, processes=processes, middleware=middleware, **options)._work()

    def shards(self, name: str, **config: Unpack[ShardConfig]) -> ShardGroup:
        """Returns a shard group. Its workers create it with `config` if it does not exist; see `configure`."""
        return ShardGroup(self._run, self._inner.shards(name, **config))

    def barrier(self, name: str) -> Barrier:
        """Returns a barrier."""
        return Barrier(self._run, self._inner.barrier(name))

    def latch(self, name: str, count: int) -> Latch:
        """Returns a latch that opens after `count` arrivals."""
        return Latch(self._run, self._inner.latch(name, count))

    def counter(self, name: str) -> Counter:
        """Returns a counter."""
        return Counter(self._run, self._inner.counter(name))

    def rate_limiter(self, name: str, limit: int, *, period: float = 1, burst: int | None = None) -> RateLimiter:
        """Returns a limiter of `limit` permits per `period` seconds. `burst` defaults to `limit`."""
        return RateLimiter(self._run, self._inner.rate_limiter(name, limit, period=period, burst=burst))

    def service(self, name: str) -> Service:
        """Returns a service, for registration and discovery."""
        return Service(self._run, self._inner.service(name))

    def group(self, name: str) -> Group:
        """Returns a group."""
        return Group(self._run, self._inner.group(name))

    def config(self, prefix: str) -> View[dict[str, str]]:
        """Follows the values under a prefix, by key without the prefix. Waits for the first snapshot."""
        return View(self._run, self._inner.config(prefix))

    def capabilities(self) -> Capabilities:
        """Returns the version, features and limits of the current endpoint, however old."""
        return self._run(self._inner.capabilities)
