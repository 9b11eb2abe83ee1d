"""Support for gevent and eventlet, which turn the client's thread into a greenlet of the application's thread."""

import _thread
import asyncio
import inspect
import os
import selectors
import sys
import threading
import weakref
from typing import Any

# For the greenlet of each client: the running loop to install at the next switch to or from it.
_swapped: weakref.WeakKeyDictionary[Any, asyncio.AbstractEventLoop | None] = weakref.WeakKeyDictionary()
# The hubs of the threads whose switches are traced.
_traced: weakref.WeakSet[Any] = weakref.WeakSet()


def is_patched() -> bool:
    return "greenlet" in sys.modules and not inspect.isbuiltin(_thread.start_new_thread)


def selector() -> selectors.BaseSelector:
    """Returns a cooperative selector. Greenlets survive a fork, so it blocks the parent's loop in a child for good."""
    inner, pid = selectors.DefaultSelector(), os.getpid()
    select = inner.select

    def select_in_parent(timeout: float | None = None) -> Any:
        try:
            return select(timeout)
        finally:
            if os.getpid() != pid:
                threading.Event().wait()

    inner.select = select_in_parent  # type: ignore[method-assign]
    return inner


def isolate_loop() -> None:
    """Hides the calling greenlet's event loop from other greenlets, because asyncio records one per OS thread."""
    greenlet = sys.modules["greenlet"]
    current = greenlet.getcurrent()
    _swapped[current] = asyncio._get_running_loop()
    asyncio._set_running_loop(None)
    if current.parent in _traced:
        return
    _traced.add(current.parent)

    def trace(event: str, switch: tuple[Any, Any]) -> None:
        for each in switch:
            if each in _swapped:
                loop, _swapped[each] = _swapped[each], asyncio._get_running_loop()
                asyncio._set_running_loop(loop)
        if previous:
            previous(event, switch)

    previous = greenlet.settrace(trace)
