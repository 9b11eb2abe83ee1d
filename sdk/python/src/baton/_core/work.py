"""The application's work under a hold, job claim or shard ownership, and how such work nests."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar

from .session import Enclosure, Tenure

# The context, and not the thread, determines nesting: a web framework enters a block on a pooled thread, and then uses
# that thread for other requests while the block is still open.
_blocks: ContextVar[tuple[Work, ...]] = ContextVar("baton_blocks", default=())


def open_blocks() -> tuple[Work, ...]:
    """Returns the blocks, callbacks and handlers that the caller runs in, outermost first."""
    return tuple(work for work in _blocks.get() if work.is_open)


def current_enclosure() -> Enclosure:
    return Enclosure(work.tenure for work in open_blocks())


class Work:
    """A block, callback or handler that begins in the caller's context, or the work under a bare hold."""

    # Both are set when the work begins.
    name: str
    tenure: Tenure
    # The thread pool that must run a call before the work can end. Its thread cannot wait for the work.
    pool: object = None

    def __init__(self, owner: object, *, block: bool, alive: Callable[[], bool] = lambda: True) -> None:
        # The thread or task, or the worker of a handler.
        self.owner = owner
        # False for a bare hold, which encloses nothing.
        self.block = block
        # Returns whether the owner of a bare hold still runs. A new thread can get the ID of one that has ended.
        self.alive = alive
        self.outer = open_blocks()
        self.is_open = False
        # Whether the work has called close(), which therefore cannot wait for it.
        self.closing = False
        if block:
            _blocks.set((*self.outer, self))

    def enclosure(self) -> Enclosure:
        return Enclosure(work.tenure for work in self.outer if self.block)

    def delays_shutdown(self) -> bool:
        return self.block or (not self.closing and self.alive())
