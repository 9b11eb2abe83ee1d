"""The clock, signals and bounded waits."""

import asyncio
import contextlib
import functools
import math
import random
import sys
import time
import weakref
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from .log import log
from .pickling import ProcessLocal

# The time beyond its timeout that an acquisition has for the cluster's responses.
ALLOWANCE = 1.0
# The loop's timers stop while the system is suspended, so the deadline is compared with the clock at least this often.
CLOCK_INTERVAL = 1.0
# A timer that fires this late means that the event loop was blocked, or waited for the GIL.
_STALL = 0.05
# Most waits end long before their deadline, so they share one timer for up to this time.
_SHARED_TIMER = 1.0

# Has no state that forked children could share, or that an application's `random.seed` could reset.
entropy = random.SystemRandom()

# Reads a monotonic clock that keeps running while the system is suspended.
now: Callable[[], float]
if sys.platform == "linux":
    now = functools.partial(time.clock_gettime, time.CLOCK_BOOTTIME)
elif sys.platform == "darwin":
    now = functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    now = time.monotonic


def backoff(failures: int, limit: float = 1.0) -> float:
    """Returns a jittered delay that doubles with each failure, up to `limit` seconds."""
    return min(0.05 * 2.0 ** min(failures, 5), limit) * entropy.uniform(0.5, 1.0)


class Expired(Exception):
    """A wait reached its deadline."""


class Interrupted(Exception):
    """A signal ended a wait."""


class Signal(ProcessLocal):
    """A flag that tasks can wait for."""

    _refusal = ("a signal", "forward it with a multiprocessing.Event")

    # Takes no lock, so a thread that is interrupted or forked while it subscribes cannot block the event loop.

    def __init__(self) -> None:
        self._is_set = False
        self._callbacks: dict[Callable[[], object], None] = {}

    def is_set(self) -> bool:
        """Returns whether the signal has fired."""
        return self._is_set

    async def wait(self, timeout: float | None = None) -> bool:
        """Waits for the signal. Returns False if the timeout elapses first."""
        return await wait_any(math.inf if timeout is None else now() + timeout, self)

    def _set(self) -> None:
        if not self._is_set:
            self._is_set = True
            for callback in self._callbacks.copy():
                try:
                    callback()
                except Exception:
                    # The signal fires only once, so the other subscribers must not miss it.
                    log.exception("a signal's subscriber failed")

    def _clear(self) -> None:
        self._is_set = False

    def _pulse(self) -> None:
        """Wakes the current waiters only."""
        if self._callbacks:
            self._set()
        self._is_set = False

    def _subscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks[callback] = None
        if self._is_set:
            callback()

    def _unsubscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks.pop(callback, None)


# Only a loop's timer and its waits keep an item alive.
_shared_timers: weakref.WeakValueDictionary[asyncio.AbstractEventLoop, Signal] = weakref.WeakValueDictionary()


class Wait:
    """A future that yields True after `wake`, or False at the deadline."""

    __slots__ = ("_deadline", "_shared", "_timer", "future")

    def __init__(self, deadline: float) -> None:
        loop = asyncio.get_running_loop()
        self.future: asyncio.Future[bool] = loop.create_future()
        self._deadline = deadline
        self._timer: asyncio.TimerHandle | None = None
        self._shared: Signal | None = None
        if deadline == math.inf:
            return
        if (left := deadline - now()) <= _SHARED_TIMER:
            self._timer = loop.call_later(left, self._tick)
            return
        self._shared = _shared_timers.get(loop)
        if not self._shared or self._shared._is_set:
            self._shared = _shared_timers[loop] = Signal()
            loop.call_later(_SHARED_TIMER, self._shared._set)
        self._shared._subscribe(self._tick)

    def wake(self, _: object = None) -> None:
        if not self.future.done():
            self.future.set_result(True)

    def _tick(self) -> None:
        # The loop has a clock of its own, so even the wait's own timer can fire early.
        if (left := self._deadline - now()) > 0:
            self._timer = self.future.get_loop().call_later(left, self._tick)
        elif not self.future.done():
            self.future.set_result(False)

    def close(self) -> None:
        if self._shared:
            self._shared._unsubscribe(self._tick)
        if self._timer:
            self._timer.cancel()


async def wait_any(deadline: float, *events: Signal | asyncio.Future[Any]) -> bool:
    """Waits for a signal to fire or a future to finish. Returns False at the deadline. Cancels nothing."""
    for event in events:
        if event._is_set if isinstance(event, Signal) else event.done():
            return True
    wait = Wait(deadline)
    wake = wait.wake
    for event in events:
        # Every call waits here, so the subscriptions are inlined.
        if isinstance(event, Signal):
            event._callbacks[wake] = None
        else:
            event.add_done_callback(wake)
    try:
        return await wait.future
    finally:
        wait.close()
        for event in events:
            if isinstance(event, Signal):
                event._callbacks.pop(wake, None)
            else:
                event.remove_done_callback(wake)


async def wait_for_io(deadline: float, *events: Signal | asyncio.Future[Any]) -> bool:
    """Like `wait_any`, but allows for a response that arrived in time, and that a blocked loop has not read yet."""
    return await wait_any(deadline, *events) or (now() - deadline > _STALL and await wait_any(now() + _STALL, *events))


async def race[T](work: Coroutine[Any, Any, T], deadline: float, *signals: Signal) -> T:
    """Runs `work`, or cancels it and raises `Expired` at the deadline or `Interrupted` at a signal."""
    task = asyncio.ensure_future(work)
    # The caller may be cancelled just as the task fails.
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    try:
        signalled = await wait_for_io(deadline, task, *signals)
    finally:
        if task.cancel():
            await wait_any(math.inf, task)
    if task.cancelled():
        raise Interrupted if signalled else Expired
    return task.result()


async def uncancellable[T](work: Awaitable[T]) -> T:
    """Waits for `work` to finish, ignoring any cancellation of the caller."""
    future = asyncio.ensure_future(work)
    while not future.done():
        with contextlib.suppress(asyncio.CancelledError):
            await wait_any(math.inf, future)
    return future.result()


class Slots:
    """A FIFO semaphore whose waits have a deadline."""

    def __init__(self, count: float) -> None:
        self._free = count
        # Not a deque, in which each cancelled waiter would have to be searched for.
        self._waiters: OrderedDict[Signal, None] = OrderedDict()

    async def acquire(self, deadline: float | Callable[[], float], *until: Signal) -> bool:
        """Takes a slot, or returns False at the deadline or a signal. A function can postpone the deadline."""
        if self._free > 0:
            self._free -= 1
            return True
        turn = Signal()
        self._waiters[turn] = None
        due = deadline if callable(deadline) else lambda: deadline
        try:
            while not await wait_any(due(), turn, *until) and now() < due():
                pass
        except asyncio.CancelledError:
            if turn.is_set():
                self.release()
            raise
        finally:
            if not turn.is_set():
                del self._waiters[turn]
        return turn.is_set()

    def release(self) -> None:
        if self._waiters:
            self._waiters.popitem(last=False)[0]._set()
        else:
            self._free += 1
