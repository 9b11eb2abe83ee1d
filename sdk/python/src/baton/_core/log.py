"""The SDK's logger."""

import contextlib
import logging
import traceback
from collections import deque
from typing import Any


class _Contained(logging.LoggerAdapter[logging.Logger]):
    """Keeps an exception of the application's log handler or filter from aborting a failover or a release."""

    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        try:
            self.logger.log(level, msg, *args, stacklevel=2, **kwargs)
        except Exception:
            with contextlib.suppress(Exception):
                traceback.print_exc()


log = _Contained(logging.getLogger("baton"), {})


class Warnings:
    """Logs each of the server's warnings once."""

    def __init__(self) -> None:
        self._recent: deque[str] = deque(maxlen=256)

    def log(self, text: str) -> None:
        if text not in self._recent:
            self._recent.append(text)
            log.warning("%s", text)
