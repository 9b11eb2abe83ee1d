"""The state of one client in one process: its transport, its current session and its background tasks."""

import asyncio
import contextlib
import functools
import math
import os
import weakref
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from typing import Any

from ..errors import BatonError, Busy, Closed, Conflict, Lost, Unavailable
from ..records import Health, SessionState
from . import wire
from .call_order import CallOrder
from .config import Config, default_label
from .hold import UNENCLOSED, Enclosure, Entry, Tenure
from .log import Warnings, log
from .observers import Observers
from .pacing import Pacer
from .pickling import Shared, check_settings
from .releases import ReleaseIndex
from .session import CLEANUP_TIMEOUT, Session
from .timing import ALLOWANCE, Interrupted, Signal, backoff, now, wait_any, wait_for_io
from .transport import Request, Transport, request_id
from .wire import Json
from .work import Work, open_blocks

# The resources that exclude other clients. Any other is a registration.
_QUEUED = ("lock", "election", "semaphore")
# A shutdown polls, so that the end of a hold or job need not wake it.
_SHUTDOWN_POLL = 0.02


class Engine:
    """Runs on one event loop."""

    def __init__(self, config: Config, observers: Observers, closes_with_loop: bool) -> None:
        self.config = config
        self.observers = observers
        self.transport = Transport(config)
        self.pacer = Pacer(self.transport)
        self.call_order = CallOrder(config.command_timeout)
        # The stages of close(). It stops workers, candidates and waiters, waits for the runs, and then for bare holds.
        self.stopping = Signal()
        self.runs_over = Signal()
        self.closed = Signal()
        self.shut_down = Signal()
        # The running workers, each with the time that it may need to stop, even beyond the close timeout.
        self.workers: dict[object, float] = {}
        # Each returns an error while some background work is unhealthy.
        self.health_checks: set[Callable[[], BatonError | None]] = set()
        # The work that has begun and not ended, by owner and by whether it is a block.
        self._work: dict[tuple[object, bool], set[Work]] = {}
        # Fires when close() gives up on running work. A handler among that work still delays `shut_down`.
        self._abandoned = Signal()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._loop_watcher = self._close_with_loop() if closes_with_loop else None
        self._session: Session | None = None
        self._releasing = ReleaseIndex()
        self._warnings = Warnings()
        self._opening: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[Any]] = set()
        self._shutdown: asyncio.Task[None] | None = None
        self._close_deferred = False
        # Whether close() has left holds to expire.
        self.has_left_holds = False
        self._reported: SessionState = "idle"

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Starts a task that close() cancels."""
        task = self._detach(work)
        task.add_done_callback(_log_failure)
        return task

    def _detach[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a call that outlives an impatient caller, so that the next one finds its login or failover done."""
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        return task

    def ensure_open(self) -> None:
        if self.closed.is_set():
            raise Closed("the client is closed")
        loop = asyncio.get_running_loop()
        if self._loop is None:
            self._loop = loop
            if self._loop_watcher:
                # The first step registers the generator with the loop.
                with contextlib.suppress(StopIteration):
                    self._loop_watcher.asend(None).send(None)
        if self._loop is not loop:
            raise RuntimeError("the client belongs to another event loop: create one client per event loop")

    async def send(self, request: Request) -> Json:
        self.ensure_open()
        return await self.transport.send(request)

    async def read(self, path: str, body: Json) -> Json:
        return await self.send(Request(path, body))

    async def read_by(self, deadline: float, path: str, body: Json) -> Json:
        due = min(deadline, now() + self.config.command_timeout)
        return await self.send(Request(path, body, deadline=due, latest=deadline))

    def is_releasing(self) -> bool:
        """Returns whether a release is in progress. May be called from any thread."""
        return bool(self._session and self._session.releases.pending and not self.closed.is_set())

    def _outage(self, message: str) -> Unavailable:
        return Unavailable(f"{message}: {self.transport.describe_failures()}")

    async def write(self, path: str, body: Json) -> Json:
        return await self.send(Request(path, body, request_id(), write=True))

    def state(self) -> SessionState:
        """Reads the clock. May be called from any thread."""
        return "closed" if self.closed.is_set() else self._session.state() if self._session else "idle"

    def session_id(self) -> int | None:
        session = self._session
        return int(session.id) if session and not session.error() else None

    def _report_state(self) -> None:
        if (state := self.state()) != self._reported:
            self._reported = state
            self.observers.report(state)

    async def check_health(self, timeout: float) -> Health:
        try:
            if self.state() in ("idle", "lost") and not self.stopping.is_set():
                await self.session(now() + wire.seconds("timeout", timeout), self.stopping)
        except Interrupted:
            pass
        except BatonError as error:
            return self.health(error)
        return self.health()

    def health(self, error: BatonError | None = None) -> Health:
        """Describes the current state. `error` is the reason why no session could be opened."""
        state = self.state()
        time_left = self._session.time_left() if self._session else 0.0
        if state == "connected":
            error = next(filter(None, (check() for check in self.health_checks.copy())), None)
        elif state != "at_risk" and self.stopping.is_set():
            error = Closed("the client is closed")
        elif error is None:
            error = Unavailable(f"the session is {state.replace('_', ' ')}: {self.transport.describe_failures()}")
        return Health(error is None, state, time_left, error)

    def is_current(self, entry: Entry) -> bool:
        """Returns whether an entry belongs to the current session, and is neither released nor lost."""
        return entry.session is self._session and not entry.ended and not entry.lost.is_set()

    def begin(self, work: Work, name: str, tenure: Tenure) -> None:
        work.name, work.tenure, work.is_open = name, tenure, True
        self._work.setdefault((work.owner, work.block), set()).add(work)

    def end(self, work: Work) -> None:
        """Lets a shutdown proceed without the work. Idempotent."""
        key = work.owner, work.block
        if (owned := self._work.get(key)) and work in owned:
            work.client = None
            owned.remove(work)
            if not owned:
                del self._work[key]

    def _has(self, work: Work) -> bool:
        return work in self._work.get((work.owner, work.block), ())

    @contextlib.contextmanager
    def handling(self, worker: object, name: str, tenure: Tenure) -> Iterator[None]:
        """Encloses the handler of a job or shard."""
        work = Work(worker, block=True)
        self.begin(work, name, tenure)
        try:
            yield
        finally:
            work.is_open = False
            self.end(work)
            # A connection that the handler has opened keeps its context, which must not keep the worker alive.
            work.owner = None

    def is_inside_run(self, work: Work) -> bool:
        """Returns whether an acquisition belongs to a run of this client, and so is served during a shutdown."""
        return (work.owner, True) in self._work or any(map(self._has, work.outer))

    def forget_bare_holds(self) -> None:
        """Lets close() release the bare holds. Only a test fixture knows that they are not in use."""
        for work in self._in_use():
            if not work.block:
                self.end(work)

    def _in_use(self) -> list[Work]:
        """Returns the runs, and the bare holds whose release has not begun."""
        return [work for owned in self._work.values() for work in owned if work.block or not work.tenure.ended]

    async def session(self, deadline: float, *until: Signal) -> Session:
        """Returns the current session once it is not suspended, and opens one if there is none."""
        while True:
            self.ensure_open()
            if (session := self._session) and not session.error():
                if session.is_live():
                    return session
                await session.await_verdict(deadline, *until)
                continue
            opening, is_own = self._opening, False
            if opening is None or opening.done():
                self._opening = opening = self._detach(self._open(max(deadline, now() + self.config.command_timeout)))
                is_own = True
            if not await wait_for_io(deadline, opening, *until):
                raise self._outage("cannot open a session")
            if any(signal.is_set() for signal in until):
                raise Interrupted
            # After another caller's attempt has failed, this caller has time left for its own.
            if is_own and not opening.cancelled():
                opening.result()

    async def _open(self, deadline: float) -> None:
        # The previous session's timer may not have reported the loss yet.
        self._report_state()
        body = {"ttl_ms": wire.millis("ttl", self.config.ttl), "label": self.config.label or default_label()}
        request = Request("/v1/session/open", body, deadline=deadline, urgent=True)
        opened = await self.send(request)
        self.ensure_open()
        if not opened.get("session") or not opened.get("safe_ms"):
            raise BatonError(f"the response to {request.path} describes no session: is the endpoint a Baton server?")
        self._session = Session(
            self.transport,
            self.spawn,
            opened,
            request.sent,
            self.config,
            self._report_state,
            self._releasing,
            self._warnings,
        )
        self._report_state()

    async def acquire(
        self,
        body: Json,
        timeout: float | None,
        stop: Signal,
        parent: Entry | None = None,
        enclosure: Enclosure = UNENCLOSED,
        began: float | None = None,
        on_queued: Callable[[], object] | None = None,
    ) -> Entry:
        """Returns a granted entry. After any other outcome, releases the entry in the background.

        The timeout counts from `began`, by default now. `on_queued` is called whenever the cluster accepts the request.
        """
        kind, name = next(iter(body.items()))
        resource = f"{kind} {name!r}"
        expiry = math.inf if timeout is None else (began or now()) + timeout
        latest = expiry + ALLOWANCE if timeout else math.inf
        queued, failures = False, 0
        names = {str(name), *map(str, body.get("also", ()))} if kind in _QUEUED else ()

        def call_deadline() -> float:
            return min(now() + self.config.command_timeout, latest)

        deadline = call_deadline()
        while not stop.is_set():
            enclosure.check()
            entry, keep = None, False
            # Having reached the wait queue, the acquisition outlasts any outage.
            if queued:
                deadline = call_deadline()
            try:
                session = await self.session(deadline, stop)
                enclosure.check()
                entry, period = session.add_entry(), session.period
                entry.names, entry.resource = names, resource
                entry.depend_on(enclosure.tenures)
                request = {**body, "no_wait": now() >= expiry}
                if parent and parent.session is session:
                    request["parent"] = str(parent.id)
                is_fresh = await entry.join(request, deadline, latest, stop)
                if is_fresh and on_queued:
                    on_queued()
                if is_fresh and not entry.granted.is_set():
                    queued = True
                    if not await session.await_grant(entry, expiry, stop):
                        # The server decides, because the client may not have heard of a grant yet.
                        is_fresh = await entry.join({**request, "no_wait": True}, call_deadline(), latest, stop)
                if not is_fresh:
                    # The cluster has responded, so the call timeout starts again.
                    deadline = call_deadline()
                    continue
                entry.check()
                if entry.granted.is_set() and not stop.is_set():
                    if kind in _QUEUED and period.loss:
                        await entry.confirm(latest if queued else deadline, stop)
                    elif kind in _QUEUED:
                        entry.bind(period)
                    keep = True
                    return entry
                if entry.refused.is_set():
                    raise Conflict(entry.conflict, "CONFLICT")
            except Interrupted:
                pass
            except Lost:
                # A waiter whose session has ended joins again with the next one.
                if not (entry and entry.session.error()):
                    raise
            except Unavailable as error:
                enclosure.check()
                if not queued or now() >= expiry:
                    raise wire.about(resource, error) from error.__cause__
                await wait_any(min(expiry, now() + backoff(failures)), stop)
                failures += 1
            except BatonError as error:
                if isinstance(error, Busy) and timeout:
                    raise Busy(f"{resource} is busy after {timeout:g} s", error.reason) from None
                raise wire.about(resource, error) from error.__cause__
            finally:
                if entry and not keep:
                    await entry.release(0)
            enclosure.check()
        raise Closed("the client is closed")

    async def close(self, caller: object, *, is_listener: bool = False) -> None:
        """Shuts down. Only begins the shutdown for a listener or inside a run, for which it has to wait."""
        shutdown = self._begin_close()
        own = [*self._work.get((caller, True), ()), *filter(self._has, open_blocks())]
        for work in own:
            work.closing = True
        if own or is_listener:
            self._close_deferred = True
            return
        await wait_any(math.inf, self.shut_down, self._abandoned)
        if self.shut_down.is_set():
            shutdown.result()

    def close_soon(self) -> None:
        """Begins a shutdown on the engine's loop, if it has one. May be called from any thread or finalizer."""
        if self._loop and not self.stopping.is_set():
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                self._loop.call_soon_threadsafe(self._begin_close)

    def _begin_close(self) -> asyncio.Task[None]:
        if self._shutdown is None:
            self.stopping._set()
            self._shutdown = asyncio.ensure_future(self._close())
            self._shutdown.add_done_callback(lambda _: self.shut_down._set())
        return self._shutdown

    async def _close_with_loop(self) -> AsyncGenerator[None]:
        """A generator, because `asyncio.run` closes those after all tasks have ended, while IO still works."""
        try:
            yield
        finally:
            # The end of the loop may have cancelled a shutdown along with the other tasks.
            if self._shutdown and self._shutdown.cancelled():
                self._shutdown = None
            # A hold that outlives its loop stays valid until its deadline.
            if not self._work:
                await self._begin_close()

    async def finish_close(self, caller: object) -> None:
        """Waits for a shutdown that `close` could only begin, so that the process does not exit in the middle of it."""
        if self._close_deferred:
            await self.close(caller)

    async def _await_work(self) -> None:
        """Waits for the runs. Then signals the bare holds, which the runs may have relied on, and waits for those."""
        began = now()

        def deadline() -> float:
            return began + max([self.config.close_timeout, *self.workers.values()])

        while (self.workers or any(work.block for work in self._in_use())) and now() < deadline():
            await wait_any(min(deadline(), now() + _SHUTDOWN_POLL))
        self.runs_over._set()
        for work in self._in_use():
            if not work.block:
                work.tenure.dismiss(Lost("the client is closing", "RELEASED"))
        due = min(deadline(), now() + (self._session.stop_margin if self._session else 0))
        while self._in_use() and now() < due:
            await wait_any(min(due, now() + _SHUTDOWN_POLL))

    async def _close(self) -> None:
        await self._await_work()
        self.closed._set()
        self._report_state()
        loss = Lost("the client was closed", "SESSION_EXPIRED")
        if in_use := self._in_use():
            self.has_left_holds = True
            names = ", ".join(sorted({work.name for work in in_use}))
            log.warning("close() leaves the session to expire, because it is still in use: %s", names)
        for work in in_use:
            work.tenure.lose(loss)
        if self._session:
            self._session.end(loss)
            timeout = min(CLEANUP_TIMEOUT, self.config.command_timeout)
            if in_use:
                await self._session.release_except({work.tenure for work in in_use}, timeout)
            else:
                await self._session.close(timeout)
        self.transport.close()
        if any(work.block for work in in_use):
            self._abandoned._set()
        while self._tasks:
            for task in self._tasks:
                task.cancel()
            await asyncio.wait(self._tasks)
        await self.transport.wait_closed()


def _log_failure(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and task.exception():
        log.error("a background task failed", exc_info=task.exception())


class Engines:
    """Gives each process an engine of its own."""

    def __init__(self, config: Config, observers: Observers, closes_with_loop: bool) -> None:
        self._pid = os.getpid()
        self._create = functools.partial(Engine, config, observers, closes_with_loop)
        # Inherited engines are kept, because finalizing their tasks would act on the parent's event loop.
        self._engines = [self._create()]

    def current(self) -> Engine:
        if self._pid != os.getpid() and not self._engines[-1].closed.is_set():
            self._pid = os.getpid()
            self._engines.append(self._create())
        return self._engines[-1]


class EngineRef(Shared):
    """A client's handle on its engine. Pickled as the client's settings, without any of its state.

    Recipes, holds and running work refer to this object, and an idle engine does not. It is therefore collected only
    when nothing uses the client.
    """

    def __init__(self, config: Config, *, closes_with_loop: bool = False) -> None:
        self.observers = Observers(config.hooks)
        self.push_middleware = config.push_middleware
        self.engines = Engines(config, self.observers, closes_with_loop)
        # Unpickles the settings. The threaded client replaces it.
        self.receive: Callable[[Config], EngineRef] = _receive

    def __call__(self) -> Engine:
        return self.engines.current()

    def __reduce__(self) -> tuple[object, ...]:
        return self.receive, (self.settings(),)

    def when_unused(self, callback: Callable[[], object]) -> None:
        """Calls `callback`, on any thread, once this object is collected."""
        # At exit, the client may still be in use.
        weakref.finalize(self, callback).atexit = False

    def settings(self) -> Config:
        """Returns the settings for another process, or raises the reason why the client cannot travel."""
        engine = self()
        if engine.closed.is_set():
            raise Closed("cannot pickle the client: it is closed")
        check_settings(engine.config)
        return engine.config


def _receive(config: Config) -> EngineRef:
    """Unpickles an asyncio client, which closes itself because a recipe may arrive without its client."""
    received = EngineRef(config, closes_with_loop=True)
    engines = received.engines
    received.when_unused(lambda: engines.current().close_soon())
    return received
