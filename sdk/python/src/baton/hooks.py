"""The interface for metrics and tracing."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from .records import SessionState

Outcome = Literal["ok", "busy", "lost", "cancelled", "error", "postponed"]

Completion = Callable[[Outcome, BaseException | None], object]
"""Receives the outcome of an operation, and its error if there was one."""


@dataclass(frozen=True)
class Operation:
    """An acquisition, a hold until its release or loss, or an attempt at a job including its acknowledgement."""

    kind: Literal["acquire", "hold", "job"]
    resource: str
    """One of `lock`, `semaphore`, `election` and `queue`."""
    name: str
    token: int | None = None
    job_id: str | None = None


class Hook:
    """Base class for the client's `hooks`. Both methods are optional, and their exceptions are only logged.

    A threaded client calls its hooks in order on one thread. An asyncio client calls them on the event loop.
    """

    def on_state(self, state: SessionState) -> None:
        """Receives each change of the session's state."""

    def start(self, operation: Operation) -> Completion | None:
        """Returns a function that is called once when the operation ends. Sees the acquirer's context variables."""
        return None
