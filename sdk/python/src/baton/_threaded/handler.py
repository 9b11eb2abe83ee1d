"""Blocking job handlers, and the threads that run them."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import math
import sys
from collections.abc import Callable, Sequence

from .. import aio
from .._core import timing
from .._core.engine import EngineRef
from .._core.wire import Json
from ..aio._job import BaseJob
from ..aio._middleware import wrap
from ..aio._outcome import reason
from ..aio._unfinished import check_result
from ..errors import Invalid, JobFailed
from . import green
from .runner import Runner, Signal, Threads


class Job(BaseJob):
    """A claimed job. A long handler should call `check` regularly."""

    def __init__(self, run: Runner, inner: aio.Job) -> None:
        super().__init__(inner._message, inner._claim, inner._origin)
        self._run = run
        self._inner = inner
        self._effects = inner._effects
        self.lost: Signal = Signal(inner.lost)
        """Fires when the handler should stop, or has ended. It gives up by raising, because returning acknowledges."""

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls `callback` on another thread when `lost` fires. One job's callbacks run in order."""
        self._run.when(self._inner._claim, self._inner.lost, callback)

    def _publish_progress(self, progress: Json) -> None:
        self._inner._publish_progress(progress)


Handler = Callable[[Job], object]
Middleware = Callable[[Job, Handler], object]
"""Wraps a handler: gets the job and the next handler, and decides the outcome like a handler."""


def check_handler(handler: Handler) -> None:
    if not callable(handler) or inspect.iscoroutinefunction(handler):
        raise Invalid(f"invalid handler {handler!r}: expected a plain function; use baton.aio for coroutines")


def compose(handler: Handler, middleware: Sequence[Middleware]) -> Handler:
    """Applies a handler's middleware."""
    # Middleware that drops a coroutine would acknowledge a job that has not run.
    return wrap(handler, middleware, lambda inner: functools.partial(_call_blocking, inner))


def _call_blocking(handler: Handler, job: Job) -> object:
    return check_result(handler(job))


def call_handler(handler: Callable[[Job], object], job: Job) -> Exception | None:
    """Returns the exception that fails the job, if any."""
    try:
        _call_blocking(handler, job)
    except Exception as raised:
        return raised
    except BaseException as raised:
        failure = JobFailed(f"the handler raised {reason(raised)}")
        failure.__cause__ = raised
        return failure
    return None


class HandlerThreads(Threads):
    """Runs a handler for the jobs of one worker."""

    def __init__(self, run: Runner, engine: EngineRef, handler: Callable[[Job], object]) -> None:
        # The worker bounds the threads: one for each slot, and one for each hung handler.
        super().__init__("baton-worker", sys.maxsize)
        self._run = run
        self._engine = engine
        self._handler = handler
        self._has_abandoned = False

    async def dispatch(self, inner: aio.Job) -> None:
        loop, ended = self._run.loop, timing.Signal()
        raised: Exception | None = None
        context = contextvars.copy_context()
        job = Job(self._run, inner)

        def work() -> None:
            nonlocal raised
            raised = context.run(call_handler, self._handler, job)
            loop.standby.jobs.discard(job)
            self._idle.append(None)
            loop.post(ended._set)

        # Starting a thread takes the GIL several times, so a batch gets its threads before any handler competes for it.
        self._reserve()
        if not green.is_patched():
            loop.standby.add(job, self._engine())
        asyncio.get_running_loop().call_soon(self._queue.put, work)
        inner._abandoned._subscribe(lambda: setattr(self, "_has_abandoned", True))
        # A thread cannot be cancelled.
        while not ended.is_set() and not inner._abandoned.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await timing.wait_any(math.inf, ended, inner._abandoned)
        if ended.is_set() and raised is not None:
            raise raised

    def _after_call(self) -> None:
        """A thread reports itself idle before its slot is free, or the next job would start another thread."""

    def join(self) -> None:
        if not self._has_abandoned:
            super().join()
