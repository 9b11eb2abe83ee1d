"""The order of one hold's listeners."""

import asyncio
import threading
from collections import deque
from collections.abc import Callable

from .log import log
from .observers import Dispatch
from .threads import this_thread
from .timing import Signal, wait_any


class Listeners:
    """Makes calls one at a time, and independently of any other instance."""

    def __init__(self, start: Dispatch, post: Dispatch) -> None:
        """`start` runs a function where the listeners belong. `post` gets from there back to the event loop."""
        self._start = start
        self.post = post
        # The thread that is making the calls.
        self.thread: object = None
        # The first one is in progress.
        self._calls: deque[Callable[[], object]] = deque()
        self._mutex = threading.Lock()
        self._drained = Signal()

    @classmethod
    def on_event_loop(cls) -> Listeners:
        call_soon = asyncio.get_running_loop().call_soon
        return cls(call_soon, call_soon)

    def add(self, call: Callable[[], object]) -> None:
        with self._mutex:
            self._calls.append(call)
            is_first = len(self._calls) == 1
        if is_first:
            self._start(self._drain)

    async def wait(self, deadline: float) -> None:
        """Waits until every call has returned."""
        while self._calls and await wait_any(deadline, self._drained):
            pass

    def _drain(self) -> None:
        has_more, fatal = True, None
        while has_more:
            self.thread = this_thread()
            try:
                self._calls[0]()
            except Exception:
                log.exception("a listener failed")
            except BaseException as error:
                # The later calls must not be lost, even to `sys.exit`.
                fatal = error
            self.thread = None
            with self._mutex:
                self._calls.popleft()
                has_more = bool(self._calls)
        self.post(self._drained._pulse)
        if fatal:
            raise fatal
