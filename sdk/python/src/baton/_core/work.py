"""The application's work under a hold, job claim or shard ownership, and how such work nests."""

import asyncio
import sys
import threading
from contextvars import Context, ContextVar

from .hold import UNENCLOSED, Enclosure, Tenure
from .timing import now

# The context, and not the thread, determines nesting: a web framework enters a block on a pooled thread, and then uses
# that thread for other requests while the block is still open.
_blocks: ContextVar[tuple[Work, ...]] = ContextVar("baton_blocks", default=())
# Whether a new thread starts with a copy of its creator's context, as on free-threaded Python.
_THREADS_INHERIT = bool(sys.flags.thread_inherit_context)
_probe: ContextVar[object] = ContextVar("baton_probe")


def start_thread(thread: threading.Thread) -> None:
    """Starts one of the SDK's threads outside any block."""
    Context().run(thread.start)


def drop_inherited_blocks() -> None:
    """Leaves the blocks that were open where this thread was started. A pool's thread goes on to run unrelated tasks.

    A context that the application has passed to the thread, as `asyncio.to_thread` does, keeps its blocks.
    """
    if not _THREADS_INHERIT or not (blocks := _blocks.get()):
        return
    thread = threading.current_thread()
    # No public API returns the context in which a thread has started.
    root: Context = getattr(thread, "_context", None) or Context()
    inherited = [work for work in root.get(_blocks, ()) if work.thread is not thread]
    if inherited:
        _probe.set(marker := object())
        # The tasks of an event loop have copies of the root.
        if root.get(_probe) is marker or asyncio._get_running_loop():
            _blocks.set(tuple(work for work in blocks if work not in inherited))


def open_blocks() -> tuple[Work, ...]:
    """Returns the blocks, callbacks and handlers that the caller runs in, outermost first."""
    drop_inherited_blocks()
    return tuple(work for work in _blocks.get() if work.is_open)


def current_enclosure() -> Enclosure:
    return Enclosure(work.tenure for work in open_blocks())


class Work:
    """A block, callback or handler that begins in the caller's context, or the work under a bare hold."""

    # Both are set when the work begins.
    name: str
    tenure: Tenure
    # Keeps an unpickled client open under a hold that the application no longer refers to.
    client: object = None

    def __init__(self, owner: object, *, block: bool) -> None:
        # The thread or task, or the worker of a handler.
        self.owner = owner
        # False for a bare hold, which encloses nothing.
        self.block = block
        self.thread = threading.current_thread() if _THREADS_INHERIT else None
        self.outer = open_blocks()
        # A timeout counts from here, because a thread's call can wait for a busy event loop.
        self.requested = now()
        self.is_open = False
        # Whether the work has called close(), which therefore cannot wait for it.
        self.closing = False
        if block:
            _blocks.set((*self.outer, self))

    def enclosure(self) -> Enclosure:
        return Enclosure(work.tenure for work in self.outer) if self.block and self.outer else UNENCLOSED
