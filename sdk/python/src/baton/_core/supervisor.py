"""Restarts of background work."""

import math
from collections.abc import Awaitable, Callable

from ..errors import BatonError
from .log import log
from .timing import backoff, now, wait_any

# A run that lasts this long resets the count of failures.
_STABLE_AFTER = 60.0


async def supervise(name: str, run: Callable[[], Awaitable[object]], max_restarts: float = math.inf) -> None:
    """Calls `run`, and again after each unexpected exception. A `BatonError` is a result of `run`, and propagates."""
    restarts = 0
    while True:
        began = now()
        try:
            await run()
            return
        except Exception as error:
            if now() - began >= _STABLE_AFTER:
                restarts = 0
            if isinstance(error, BatonError) or restarts >= max_restarts:
                raise
            log.exception("%s failed; restarting", name)
        await wait_any(now() + backoff(restarts))
        restarts += 1
