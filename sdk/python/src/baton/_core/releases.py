"""A session's pending releases."""

import math
from collections import defaultdict
from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING

from ..errors import Lost
from . import wire
from .timing import Signal, backoff, wait_any
from .transport import Request
from .wire import Json

if TYPE_CHECKING:
    from .hold import Entry
    from .session import Session

# The pending releases of all of a client's sessions, oldest first, by the name of each wait queue that they are in.
ReleasesByName = dict[str, dict["Entry", None]]

_PATH = "/v1/session/release"
# Maximum number of IDs in a release or a renewal.
_IDS_MAX = 1000
# Maximum number in an acquisition, for which any ID that is left out can cause BUSY.
_CARRIED_MAX = 50_000


def carried(by_name: ReleasesByName, names: Iterable[str]) -> list[Json]:
    """Returns the `releases` of an Acquire call."""
    ids: defaultdict[str, list[str]] = defaultdict(list)
    for entry in dict.fromkeys(islice((entry for name in names for entry in by_name.get(name, ())), _CARRIED_MAX)):
        ids[entry.session.id].append(str(entry.id))
    return [{"session": session, "ids": each} for session, each in ids.items()]


class Releases:
    """Sends the whole set, one call at a time, because a new Raft leader extends the lease of a lost session too."""

    def __init__(self, session: Session, by_name: ReleasesByName) -> None:
        self._session = session
        self.by_name = by_name
        self.pending: dict[int, Entry] = {}
        # The number of callers that wait for a release.
        self.awaited = 0
        self._added = Signal()
        self._task = session._run("release loop", self._loop)
        session._expired._subscribe(self._drop_all)

    def oldest(self) -> list[str]:
        return [str(each) for each in islice(self.pending, _IDS_MAX)]

    def add(self, entry: Entry) -> None:
        """Idempotent."""
        if self._session._expired.is_set() or entry.settled.is_set():
            return
        self.pending[entry.id] = entry
        for name in entry.names:
            self.by_name.setdefault(name, {})[entry] = None
        self._added._pulse()
        # A program that cancels all tasks, as `asyncio.run` does on exit, can still release its holds.
        if self._task.done() or self._task.cancelling():
            self._task = self._session._run("release loop", self._drain)

    def _drop(self, entry: Entry, loss: Lost | None) -> None:
        del self.pending[entry.id]
        for name in entry.names:
            del self.by_name[name][entry]
            if not self.by_name[name]:
                del self.by_name[name]
        entry.lost_before = loss
        entry.settled._set()
        self._session._vacated._pulse()

    def _drop_all(self) -> None:
        for entry in list(self.pending.values()):
            self._drop(entry, self._session.error())

    async def _loop(self) -> None:
        while not self._session._expired.is_set():
            await self._drain()
            await wait_any(math.inf, self._added, self._session._expired)

    async def _drain(self) -> None:
        while self.pending:
            response = await self._session.deliver(Request(_PATH, {}, urgent=True, on_retry=self._describe))
            if not (released := response.get("released", ())):
                await self._session._expired.wait(backoff(3))
            for each in released:
                if entry := self.pending.get(int(each["id"])):
                    self._drop(entry, wire.loss(each["lost"]) if "lost" in each else None)

    def _describe(self, request: Request) -> None:
        request.body, request.is_cleanup = {"session": self._session.id, "ids": self.oldest()}, not self.awaited
