"""The task that owns a bare hold."""

from __future__ import annotations

import asyncio
import sys
from typing import Any


def calling_task() -> asyncio.Task[Any] | None:
    """Returns the task that awaits the calling coroutine, directly or through `asyncio.wait_for`.

    Before Python 3.12, `wait_for` runs the coroutine in a task of its own. No public API leads from that task to the
    caller, but the internals of those versions no longer change.
    """
    task: Any = asyncio.current_task()
    if sys.version_info < (3, 12) and task and getattr(task.get_coro(), "cr_frame", None) is sys._getframe(1):
        for release in _callbacks(task):
            if getattr(release, "func", None) is vars(asyncio.tasks)["_release_waiter"]:
                for wake in _callbacks(release.args[0]):
                    if isinstance(waiting := getattr(wake, "__self__", None), asyncio.Task):
                        return waiting
    return asyncio.current_task()


def _callbacks(future: object) -> list[Any]:
    return [callback for callback, _ in getattr(future, "_callbacks", None) or ()]
