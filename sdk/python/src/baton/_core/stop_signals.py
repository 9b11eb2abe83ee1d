"""SIGTERM and SIGINT, for the workers that ask for them."""

import os
import signal
import threading
from collections.abc import Callable
from typing import Any

from ..errors import Invalid

# The kernel may deliver a signal to any thread, but Python runs the handler only once the main thread is awake.
WAKE_INTERVAL = 0.2

_subscribers: dict[Callable[[], object], None] = {}
# The application's handlers, while ours is installed.
_previous: dict[int, Any] = {}

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_subscribers.clear)


def subscribe(callback: Callable[[], object]) -> Callable[[], None]:
    """Calls `callback` in place of the application's signal handlers. Returns a function that unsubscribes."""
    if not _is_main_thread():
        raise Invalid("stop_on_signals needs the main thread: start the worker there, or call its stop() yourself")
    _subscribers[callback] = None
    for number in (signal.SIGTERM, signal.SIGINT):
        if (previous := signal.signal(number, _handle)) is not _handle:
            _previous[number] = signal.SIG_DFL if previous is None else previous
    return lambda: _unsubscribe(callback)


def _unsubscribe(callback: Callable[[], object]) -> None:
    """Idempotent. Only the main thread can restore the application's handlers, so otherwise the next signal does."""
    _subscribers.pop(callback, None)
    if not _subscribers and _is_main_thread():
        _restore()


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def _restore() -> None:
    while _previous:
        number, previous = _previous.popitem()
        if signal.getsignal(number) is _handle:
            signal.signal(number, previous)


def _handle(number: int, _: object) -> None:
    if subscribers := _subscribers.copy():
        for callback in subscribers:
            callback()
    elif signal.getsignal(number) is _handle:
        signal.signal(number, _previous.pop(number, signal.SIG_DFL))
        signal.raise_signal(number)
