"""A session's pending releases."""

import asyncio
import math
from collections import defaultdict
from collections.abc import Iterable
from itertools import chain, islice
from typing import TYPE_CHECKING

from ..errors import Lost
from . import wire
from .timing import ALLOWANCE, Signal, backoff, now, wait_any
from .transport import Request
from .wire import Json

if TYPE_CHECKING:
    from .hold import Entry
    from .session import Session

_PATH = "/v1/session/release"
# Maximum number of IDs in a release or a renewal.
_IDS_MAX = 1000
# Maximum number in an acquisition, for which any ID that is left out can cause BUSY.
_CARRIED_MAX = 50_000
# Time for which a background release waits for an acquisition that carries it.
_LINGER = 0.001
# Time for which it then waits for the response to that acquisition.
_TAKEN_LINGER = 0.05


class ReleaseIndex:
    """The pending releases of all of a client's sessions, oldest first."""

    def __init__(self) -> None:
        # By the name of each wait queue that they are in.
        self.by_name: dict[str, dict[Entry, None]] = {}
        # The lingering ones that no acquisition carries.
        self.untaken: dict[Entry, None] = {}

    def carry(self, names: Iterable[str], *, may_wait: bool) -> tuple[list[Json], list[Entry]]:
        """Returns the `releases` of an Acquire call, and those that it takes. The caller must end their linger.

        The server commits a release before a try, which an unrelated one would therefore delay.
        """
        groups = [self.by_name[name] for name in names if name in self.by_name]
        if may_wait and self.untaken:
            groups.append(self.untaken)
        if not groups:
            return [], []
        ids: defaultdict[str, list[str]] = defaultdict(list)
        taken = []
        for entry in dict.fromkeys(islice(chain(*groups), _CARRIED_MAX)):
            ids[entry.session.id].append(str(entry.id))
            if entry in self.untaken:
                taken.append(entry)
                entry.session.releases.linger(entry, _TAKEN_LINGER)
        return [{"session": session, "ids": each} for session, each in ids.items()], taken


class Releases:
    """Sends all that are due, one call at a time, because a new Raft leader extends the lease of a lost session too."""

    def __init__(self, session: Session, index: ReleaseIndex) -> None:
        self._session = session
        self.index = index
        self.pending: dict[int, Entry] = {}
        # Each pending release either is due or lingers.
        self._due: dict[int, None] = {}
        self._lingering: dict[Entry, asyncio.TimerHandle] = {}
        # The number of callers that wait for a release.
        self.awaited = 0
        self._added = Signal()
        self._task = session._run("release loop", self._loop)
        session._expired._subscribe(self._drop_all)

    def oldest(self) -> list[str]:
        """Returns the oldest IDs that are due."""
        return [str(each) for each in islice(self._due, _IDS_MAX)]

    def add(self, entry: Entry, *, lingers: bool = False) -> None:
        """Idempotent. If the release lingers, the next acquisition can save its call."""
        if self._session._expired.is_set() or entry.settled.is_set():
            return
        self.pending[entry.id] = entry
        for name in entry.names:
            self.index.by_name.setdefault(name, {})[entry] = None
        if lingers and entry.id not in self._due:
            self.linger(entry, _LINGER)
            self.index.untaken[entry] = None
        else:
            self._make_due(entry)

    def linger(self, entry: Entry, seconds: float) -> None:
        self._stop_lingering(entry)
        self._lingering[entry] = asyncio.get_running_loop().call_later(seconds, self._make_due, entry)

    def end_linger(self, entry: Entry, *, has_ended: bool) -> None:
        """Leaves a release that is already due to the call that may be in flight."""
        if entry in self._lingering:
            if has_ended:
                self._drop(entry, None)
            else:
                self._make_due(entry)

    def make_all_due(self) -> None:
        for entry in self.pending.values():
            self._make_due(entry)

    def _stop_lingering(self, entry: Entry) -> None:
        if timer := self._lingering.pop(entry, None):
            timer.cancel()
            self.index.untaken.pop(entry, None)

    def _make_due(self, entry: Entry) -> None:
        self._stop_lingering(entry)
        self._due[entry.id] = None
        self._added._pulse()
        # A program that cancels all tasks, as `asyncio.run` does on exit, can still release its holds.
        if (self._task.done() or self._task.cancelling()) and not self._session._transport.closed:
            self._task = self._session._run("release loop", self._drain)

    def _drop(self, entry: Entry, loss: Lost | None) -> None:
        self._stop_lingering(entry)
        del self.pending[entry.id]
        self._due.pop(entry.id, None)
        by_name = self.index.by_name
        for name in entry.names:
            del by_name[name][entry]
            if not by_name[name]:
                del by_name[name]
        entry.lost_before = loss
        entry.settled._set()
        self._session._vacated._pulse()

    def _drop_all(self) -> None:
        for entry in list(self.pending.values()):
            self._drop(entry, self._session.error())

    async def _loop(self) -> None:
        try:
            while not self._session._expired.is_set():
                await self._drain()
                await wait_any(math.inf, self._added, self._session._expired)
        except asyncio.CancelledError:
            # The event loop may be about to end, with a background release that it has not sent yet.
            if self.pending and not self._session._transport.closed:
                self.make_all_due()
                if not await wait_any(now() + ALLOWANCE, self._task):
                    self._task.cancel()
            raise

    async def _drain(self) -> None:
        while self._due:
            response = await self._session.deliver(Request(_PATH, {}, urgent=True, on_retry=self._describe))
            if not (released := response.get("released", ())):
                await self._session._expired.wait(backoff(3))
            for each in released:
                if entry := self.pending.get(int(each["id"])):
                    self._drop(entry, wire.loss(each["lost"]) if "lost" in each else None)

    def _describe(self, request: Request) -> None:
        request.body, request.is_cleanup = {"session": self._session.id, "ids": self.oldest()}, not self.awaited
