"""A claimed job, as its handler sees it."""

from __future__ import annotations

import json
from typing import Any, Protocol

from .._core import wire
from .._core.session import Tenure
from .._core.timing import Signal
from .._core.wire import Json
from ..records import Data


class Claim(Protocol):
    """The part of a `Tenure` that a handler uses. A child process has a replica."""

    token: int
    lost: Signal

    def time_left(self) -> float: ...

    def check(self) -> None: ...


class BaseJob:
    """A claimed job. Returning from the handler acknowledges the job, and raising an exception fails it."""

    def __init__(self, message: Json, claim: Claim) -> None:
        self._message = message
        self._claim = claim
        # The handler's part of the acknowledgement, by field. It is JSON, so that a child process can send it.
        self._effects: Json = {}
        self.id: str = message["id"]
        self.token: int = claim.token
        """Fencing token of the claim."""
        self.data: bytes = wire.content(message)
        self.attempt: int = message.get("attempt", 1)
        """Number of this attempt, starting at 1."""
        self.last_error: str = message.get("last_error", "")
        self.group: str = message.get("group", "")
        self.key: str = message.get("key", "")

    def __repr__(self) -> str:
        return f"<job {self.id}, attempt {self.attempt}>"

    @property
    def text(self) -> str:
        """The payload, decoded as UTF-8."""
        return self.data.decode()

    def json(self) -> Any:
        """Parses the payload as JSON."""
        return json.loads(self.data)

    @property
    def time_left(self) -> float:
        """Seconds until `lost` fires unless a renewal succeeds, capped by the time limit. 0 once lost or ended."""
        return self._claim.time_left()

    def check(self) -> None:
        """Raises `Lost` if the handler should stop: after a loss, the time limit, or a stopping worker's grace."""
        self._claim.check()

    def set_result(self, key: str, value: Data) -> None:
        """Adds a key to write atomically with the acknowledgement."""
        name, data = wire.to_bytes("key", key).decode(), wire.encode("value", value)
        self._effects.setdefault("results", {})[name] = data


class Job(BaseJob):
    """A claimed job. Its handler is cancelled when `lost` fires."""

    _claim: Tenure

    def __init__(self, message: Json, claim: Tenure) -> None:
        super().__init__(message, claim)
        # Fires at the time limit.
        self._overdue = Signal()
        # Fires when a stopping worker no longer waits for the handler.
        self._abandoned = Signal()

    @property
    def lost(self) -> Signal:
        """Fires when the handler should stop."""
        return self._claim.lost
