"""Keeps a session alive while CPU-bound handler threads compete for the GIL.

An event loop releases the GIL for each system call, and then waits about 5 ms for each CPU-bound thread. A renewal
therefore must take few system calls, and must not wait for those of other calls.
"""

import asyncio
import math
import selectors
import threading

from .._core.engine import Engine
from .._core.log import log
from .._core.session import Session
from .._core.timing import now, wait_any
from .._core.transport import Request, Transport
from ..errors import BatonError

# How long a loop that has callbacks to run goes without checking for IO.
_POLL_INTERVAL = 0.002
# The number of running handlers from which the standby renews the session.
_CONTENDED = 8


def new_loop() -> asyncio.AbstractEventLoop:
    """Returns a loop that skips most polls that would not wait. asyncio polls in each of a call's turns."""
    # Unlike epoll and kqueue, poll has no kernel state that a forked child would share.
    selector = selectors.PollSelector() if hasattr(selectors, "PollSelector") else selectors.SelectSelector()
    select, polled = selector.select, -math.inf

    def select_if_due(timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        nonlocal polled
        if timeout == 0 and now() - polled < _POLL_INTERVAL:
            return []
        events = select(timeout)
        polled = now()
        return events

    selector.select = select_if_due  # type: ignore[method-assign]
    return asyncio.SelectorEventLoop(selector)


class Standby:
    """Renews a client's session from a thread and a connection of its own, while many handlers run."""

    def __init__(self) -> None:
        # The jobs whose handlers run. Any thread may discard one.
        self.jobs: set[object] = set()
        self._thread: threading.Thread | None = None

    def add(self, job: object, engine: Engine) -> None:
        """Must run on the client's event loop."""
        self.jobs.add(job)
        if len(self.jobs) < _CONTENDED or self._thread or engine.closed.is_set():
            return
        loop = new_loop()
        task = loop.create_task(self._renew_while_contended(engine))

        def serve() -> None:
            loop.run_until_complete(asyncio.wait([task]))
            loop.close()

        self._thread = threading.Thread(target=serve, name="baton-renewal", daemon=True)
        self._thread.start()
        engine.closed._subscribe(lambda: loop.call_soon_threadsafe(task.cancel))

    def join(self) -> None:
        if self._thread:
            self._thread.join()

    async def _renew_while_contended(self, engine: Engine) -> None:
        transport = Transport(engine.config)
        # The client's own transport has checked the floor before it opened the session.
        transport.meets_floor = True
        # The first renewal opens the connection before the contention peaks.
        began = -math.inf
        try:
            while session := engine._session:
                await wait_any(began + session._interval / 2)
                began = now()
                if len(self.jobs) >= _CONTENDED and session.is_live():
                    await _renew(transport, session)
        finally:
            transport.close()
            await transport.wait_closed()


async def _renew(transport: Transport, session: Session) -> None:
    sent = now()
    # A slow response is expected here.
    request = Request(
        "/v1/session/renew",
        session.renewal_body(),
        deadline=session._deadline,
        lane="renewal",
        first_hedge_delay=session._ttl / 2,
    )
    try:
        response = await transport.send(request)
    except BatonError as error:
        log.info("cannot renew session %s: %s", session, error)
        return
    session.check_incarnation(response)
    if session.is_live():
        session.move_deadline(sent, response)
