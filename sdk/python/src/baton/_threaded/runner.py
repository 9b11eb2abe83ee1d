"""The background event loop, and the threads that run application callbacks.

A `KeyboardInterrupt` can arrive between any two steps of the calling thread. That thread therefore changes no shared
state and uses only primitive locks: the pure-Python `threading.Condition` can be left locked by an interrupt.
"""

import _thread
import asyncio
import atexit
import contextlib
import os
import queue
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import Context, copy_context
from typing import Any

from .._core import timing, wire
from .._core.config import Config
from .._core.engine import EngineRef, Engines
from .._core.hold import Tenure
from .._core.listeners import Listeners
from .._core.log import log
from .._core.pickling import Shared
from .._core.work import drop_inherited_blocks, start_thread
from ..errors import Closed, Invalid
from . import gil, green

Callback = Callable[[], object]

_EXIT_POLL = 0.01
_CALLBACK_IDLE_TIMEOUT = 1.0
_runners: weakref.WeakSet[Runner] = weakref.WeakSet()


class Signal:
    """A flag that threads can wait for, like a read-only `threading.Event`."""

    def __init__(self, inner: timing.Signal) -> None:
        self._inner = inner

    def is_set(self) -> bool:
        """Returns whether the signal has fired."""
        return self._inner.is_set()

    def wait(self, timeout: float | None = None) -> bool:
        """Waits for the signal. Returns False if the timeout elapses first."""
        gate = threading.Lock()
        gate.acquire()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # Both the subscriber and the loop may call this.
                gate.release()

        try:
            self._inner._subscribe(wake)
            return gate.acquire(timeout=-1 if timeout is None else wire.seconds("timeout", timeout))
        finally:
            self._inner._unsubscribe(wake)


class Threads:
    """A pool that starts a daemon thread only if all of its threads are busy."""

    def __init__(self, name: str, limit: int, idle_timeout: float | None = None) -> None:
        """Only a pool that never reaches its limit may have an `idle_timeout`, after which a thread exits."""
        self._name = name
        self._limit = limit
        self._idle_timeout = idle_timeout
        self._threads: set[threading.Thread] = set()
        self._queue: queue.Queue[Callback | None] | queue.SimpleQueue[Callback | None]
        # eventlet does not patch SimpleQueue.
        self._queue = queue.Queue() if green.is_patched() else queue.SimpleQueue()
        # One item for each idle thread that no call has reserved.
        self._idle: list[None] = []

    def submit(self, work: Callable[[], object]) -> None:
        """Queues a call. Must run on the event loop."""
        self._reserve()
        self._queue.put(work)

    def _reserve(self) -> None:
        """Sets a thread aside for one call."""
        if not self._take_idle() and len(self._threads) < self._limit:
            thread = threading.Thread(target=self._serve, name=self._name, daemon=True)
            start_thread(thread)
            self._threads.add(thread)

    def _take_idle(self) -> bool:
        """Is atomic, so that a thread cannot exit once a call has reserved it."""
        try:
            self._idle.pop()
        except IndexError:
            return False
        return True

    def is_current(self) -> bool:
        return threading.current_thread() in self._threads

    def shut_down(self) -> None:
        """Lets the threads exit after the queued calls."""
        for _ in range(len(self._threads)):
            self._queue.put(None)

    def join(self) -> None:
        for thread in self._threads.copy():
            if thread is not threading.current_thread():
                thread.join()

    def _next(self) -> Callback | None:
        while True:
            try:
                return self._queue.get(timeout=self._idle_timeout)
            except queue.Empty:
                if self._take_idle():
                    self._threads.discard(threading.current_thread())
                    return None

    def _serve(self) -> None:
        while work := self._next():
            try:
                work()
            except BaseException:
                log.exception("a callback failed")
            del work
            self._after_call()

    def _after_call(self) -> None:
        self._idle.append(None)


class _Call[T]:
    """One coroutine that a thread waits for.

    The call steps the coroutine itself, because a task costs two more turns of the loop. In the
    coroutine, `asyncio.current_task` returns None, so `asyncio.wait_for` is not available.
    """

    _coroutine: Coroutine[Any, None, None]
    _context: Context

    def __init__(self, start: Callable[[], Awaitable[T]], loop: _Loop) -> None:
        self._start = start
        self._loop = loop
        self._results: list[T] = []
        self._error: BaseException | None = None
        self._awaited: asyncio.Future[Any] | None = None
        self._must_cancel = False
        self._finished = False
        self._gate = threading.Lock()
        self._gate.acquire()

    def begin(self) -> None:
        self._loop.calls.add(self)
        self._coroutine, self._context = self.run(), copy_context()
        self._context.run(self._step)

    def cancel(self) -> None:
        if self in self._loop.calls:
            self._must_cancel = not (self._awaited and self._awaited.cancel())
        elif not self._finished:
            self._finish()

    def _step(self, _: object = None) -> None:
        must_cancel, self._must_cancel, self._awaited = self._must_cancel, False, None
        try:
            awaited = self._coroutine.throw(asyncio.CancelledError()) if must_cancel else self._coroutine.send(None)
        except StopIteration, asyncio.CancelledError:
            self._finish()
        except BaseException:
            self._finish()
            raise
        else:
            if awaited is None:
                asyncio.get_running_loop().call_soon(self._step, context=self._context)
            else:
                self._awaited, awaited._asyncio_future_blocking = awaited, False
                awaited.add_done_callback(self._step, context=self._context)

    def _finish(self) -> None:
        self._loop.calls.discard(self)
        self._loop.call_ended._pulse()
        self._finished = True
        self._gate.release()

    def wait(self) -> None:
        # An interrupted wait may have taken the gate already.
        if not self._finished:
            self._gate.acquire()

    async def run(self) -> None:
        try:
            self._results.append(await self._start())
        except Exception as error:
            self._error = error

    def result(self) -> T:
        if self._results:
            return self._results[0]
        error, self._error = self._error, None
        raise error or Closed("the client is closed")


class _Loop:
    """The event loop thread of one client in one process."""

    def __init__(self) -> None:
        # Runs the listeners of holds and candidates. It grows, so that one hold's listener never delays another's.
        self.callbacks = Threads("baton-callbacks", sys.maxsize, _CALLBACK_IDLE_TIMEOUT)
        # Separate threads, so that a slow listener delays no loss callback and distorts no hook's timing.
        self.listeners = Threads("baton-listeners", 1)
        self.hooks = Threads("baton-hooks", 1)
        self._own_pools = (self.callbacks, self.listeners, self.hooks)
        # Weak, because the pool of a stopped worker refers to its client. A running thread keeps its pool alive.
        self.pools = weakref.WeakSet(self._own_pools)
        self.standby = gil.Standby()
        self.stopped = False
        self._started = False
        self._mutex = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self.calls: set[_Call[Any]] = set()
        self.call_ended = timing.Signal()
        self._posted: deque[tuple[Context, Callback]] = deque()
        # How often `_drain` has begun, and that count at the latest wake-up. If they are equal, a drain is pending.
        self._drains, self._woken_at = 0, -1
        self._stop = timing.Signal()

    def post(self, callback: Callable[[], object]) -> bool:
        """Schedules a callback, or returns False if the loop has stopped."""
        drop_inherited_blocks()
        with self._mutex:
            if self.stopped:
                return False
            if self._loop is None:
                if green.is_patched():
                    self._loop = asyncio.SelectorEventLoop(green.selector())
                else:
                    self._loop = gil.new_loop()
            if not self._started:
                # An interrupt here can cause a second start. Only the first thread to run serves the loop.
                start_thread(threading.Thread(target=self._serve, args=(self._loop,), name="baton", daemon=True))
                self._started = True
            self._posted.append((copy_context(), callback))
            loop = self._loop
        # A wake-up is a system call, which releases the GIL, so concurrent callers share one.
        if (drains := self._drains) != self._woken_at:
            with contextlib.suppress(RuntimeError):  # Another drain has run the callback, and the loop has been closed.
                loop.call_soon_threadsafe(self._drain)
            self._woken_at = drains
        return True

    def _drain(self) -> None:
        self._drains += 1
        try:
            for _ in range(len(self._posted)):
                context, callback = self._posted.popleft()
                context.run(callback)
        except BaseException:
            asyncio.get_running_loop().call_soon(self._drain)
            raise

    def is_current(self) -> bool:
        return self._thread is threading.current_thread()

    def report(self, pool: Threads, call: Callable[[], object]) -> None:
        """Calls a listener or a hook. After close(), operations run in their caller's thread, and so does the call."""
        if self.is_current():
            pool.submit(call)
        else:
            call()

    def new_listeners(self) -> Listeners:
        return Listeners(self.callbacks.submit, self.post)

    def stop(self) -> None:
        """Lets the threads exit after the calls in progress."""
        with self._mutex:
            self.post(self._stop._set)
            self.stopped = True

    def join(self, *, has_holds: bool = False) -> None:
        """Waits for the threads. The listener of a hold that is left to expire may be waiting for its work."""
        if self._thread:
            self._thread.join()
        self.standby.join()
        # A listener and a callback that both call close() must not wait for each other.
        if any(pool.is_current() for pool in self._own_pools):
            return
        for pool in list(self.pools):
            if not (has_holds and pool is self.callbacks):
                pool.join()

    def _serve(self, loop: asyncio.AbstractEventLoop) -> None:
        with self._mutex:
            if self._thread:
                return
            self._thread = threading.current_thread()
        if green.is_patched():
            green.isolate_loop()
        main = loop.create_task(self._main())
        while not main.done():
            try:
                loop.run_until_complete(main)
            except SystemExit, KeyboardInterrupt:
                # Only a greenlet gets these from a signal handler. In a thread, they come from a callback or a logger.
                if green.is_patched():
                    raise
        loop.close()
        for pool in self._own_pools:
            pool.shut_down()

    async def _main(self) -> None:
        await self._stop.wait()
        while self.calls:
            await self.call_ended.wait()


class Runner(Shared):
    """Runs coroutines for blocking callers. The thread starts on first use, and again in a forked child."""

    _engines: Engines

    def __init__(self) -> None:
        if not _thread.daemon_threads_allowed():
            raise Invalid("baton.Client needs daemon threads, which this subinterpreter forbids: use baton.aio.Client")
        self._loops: dict[int, _Loop] = {}
        # The loop that `_close_unused` is stopping, by process.
        self._closing: dict[int, _Loop] = {}

    def __reduce__(self) -> tuple[object, ...]:
        # The client's `EngineRef` is in the same pickle, and attaches itself through `_receive`.
        return Runner, ()

    def attach(self, engine: EngineRef) -> None:
        """Serves a client. Keeps no reference to `engine`, which the loop's thread would then keep alive."""
        self._engines = engine.engines
        engine.receive = self._receive
        engine.observers.to_listeners = lambda call: self.loop.report(self.loop.listeners, call)
        engine.observers.to_hooks = lambda call: self.loop.report(self.loop.hooks, call)
        _runners.add(self)

    def _receive(self, config: Config) -> EngineRef:
        """Unpickles a threaded client, which closes itself because a pool sends a new one with each task."""
        self.attach(engine := EngineRef(config))
        engine.when_unused(self._close_unused)
        return engine

    def _close_unused(self) -> None:
        """Begins the shutdown. Does not wait, because the garbage collector can call it on any thread."""
        if loop := self._loops.get(os.getpid()):
            self._closing[os.getpid()] = loop
            loop.post(_Call(self._shut_down, loop).begin)

    async def _shut_down(self) -> None:
        engine = self._engines.current()
        engine.shut_down._subscribe(self.loop.stop)
        await engine.close(None)

    def _is_releasing(self) -> bool:
        closing = self._closing.get(os.getpid())
        return self._engines.current().is_releasing() or bool(closing and not closing.stopped)

    @property
    def loop(self) -> _Loop:
        pid = os.getpid()
        return self._loops.get(pid) or self._loops.setdefault(pid, _Loop())

    def __call__[T](self, start: Callable[[], Awaitable[T]]) -> T:
        """Returns the result of `start()`. An interrupt cancels the coroutine and waits for its cleanup."""
        loop = self.loop
        if sys.is_finalizing():
            raise Closed("the interpreter is shutting down, so the client's thread has stopped")
        if loop.is_current():
            raise RuntimeError("a finalizer or a log handler cannot make a blocking call on the client's own thread")
        call = _Call(start, loop)
        try:
            if loop.post(call.begin):
                call.wait()
            else:
                # After close(), every operation either fails or finishes without suspending.
                with contextlib.closing(call.run()) as coroutine, contextlib.suppress(StopIteration):
                    coroutine.send(None)
        except BaseException:
            if loop.post(call.cancel):
                call.wait()
            raise
        return call.result()

    def clean_up[T](self, start: Callable[[], Awaitable[T]]) -> T | None:
        """Like a call, but returns None where waiting would hang, because finalizers release and close too.

        The garbage collector can run a finalizer on the loop's own thread, or at exit after that thread has stopped.
        """
        if sys.is_finalizing():
            return None
        loop = self.loop
        if loop.is_current():
            loop.post(_Call(start, loop).begin)
            return None
        return self(start)

    def start(self, resource: Awaitable[object], undo: Callable[[], Awaitable[object]]) -> None:
        """Starts a view, worker or registration, and stops it again if the caller is interrupted."""
        try:
            self(lambda: resource)
        except BaseException:
            self(undo)
            raise

    def when(self, tenure: Tenure, signal: timing.Signal, callback: Callable[[], object]) -> None:
        """Calls one of a tenure's listeners once its signal fires, or at once if the client is closed."""
        loop = self.loop

        def queue_call() -> None:
            tenure.listeners = tenure.listeners or loop.new_listeners()
            tenure.listeners.add(callback)

        if not loop.post(lambda: signal._subscribe(queue_call)) and signal.is_set():
            callback()


@atexit.register
def _finish_releases() -> None:
    """Lets a waiter that Ctrl-C has interrupted leave its queue, and an unused client finish closing itself."""
    runners, deadline = list(_runners), timing.now() + timing.ALLOWANCE
    while any(runner._is_releasing() for runner in runners) and timing.now() < deadline:
        time.sleep(_EXIT_POLL)
