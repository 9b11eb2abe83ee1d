"""The coalescing of a job's progress reports."""

import contextlib

from .._core import wire
from .._core.engine import Engine
from .._core.hold import Tenure
from .._core.log import log
from .._core.transport import Request
from .._core.wire import Json
from ..errors import BatonError

_INTERVAL = 1.0


class ProgressWriter:
    """Writes the first value at once, and then the latest one at most once a second, until the attempt ends."""

    def __init__(self, engine: Engine, claim: Tenure, identity: Json) -> None:
        self._engine = engine
        self._claim = claim
        self._identity = identity
        self._latest: Json | None = None
        self._is_started = False

    def report(self, progress: Json) -> None:
        """May be called from any thread."""
        previous, self._latest = self._latest, progress
        if previous is None and self._engine._loop and not self._claim.session.inherited:
            with contextlib.suppress(RuntimeError):  # An abandoned handler can outlive the loop.
                self._engine._loop.call_soon_threadsafe(self._start)

    def _start(self) -> None:
        if not self._is_started and not self._engine.closed.is_set():
            self._is_started = True
            self._engine.spawn(self._write())

    async def _write(self) -> None:
        written = None
        while not self._claim.ended and not self._claim.lost.is_set():
            if (latest := self._latest) != written:
                try:
                    await self._engine.send(Request("/v1/queue/progress", {**self._identity, "progress": latest}))
                    written = latest
                except BatonError as error:
                    log.debug("cannot report the progress of job %s: %s", self._identity["id"], error)
                    if wire.is_refusal(error):
                        written = latest
            await self._claim.lost.wait(_INTERVAL)
