"""Judges every `Busy` against the store's history of the wait queues."""

import asyncio
import bisect
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from ..api import Json
from ..driver import Command
from ..waiting import now
from .acquisitions import TIMER_ERROR, evidence, is_busy
from .app import App
from .claims import Claim, require
from .watches import decode, read_events

_PREFIX = "lock."
_SAMPLE_PERIOD = 0.1


class Revisions:
    """Linearizable reads, which bound the store's revision at any time. A slow read only widens the bounds."""

    def __init__(self) -> None:
        self._sent: list[float] = []
        self._received = [-math.inf]
        self._revisions = [0]

    def add(self, sent: float, received: float, revision: int) -> None:
        """Records a read that began after the previous one had ended."""
        self._sent.append(sent)
        self._received.append(received)
        self._revisions.append(revision)

    def at_least(self, time: float) -> int:
        return self._revisions[bisect.bisect_left(self._received, time) - 1]

    def at_most(self, time: float) -> float:
        index = bisect.bisect_right(self._sent, time)
        return self._revisions[index + 1] if index < len(self._sent) else math.inf


@dataclass
class Entry:
    """The key of a holder or waiter, which exists in the revisions [`created`, `deleted`)."""

    session: int
    created: int
    deleted: float = math.inf


def wait_queues(events: Iterable[Json]) -> dict[str, list[Entry]]:
    """Returns all entries that each lock has ever had."""
    queues: dict[str, list[Entry]] = defaultdict(list)
    present: dict[str, Entry] = {}
    for event in events:
        key, revision = decode(event["kv"]["key"]), int(event["kv"]["mod_revision"])
        if event.get("type") == "DELETE":
            present.pop(key).deleted = revision
        elif key not in present:
            present[key] = Entry(int(event["kv"].get("lease", 0)), revision)
            queues[key.partition("/")[0]].append(present[key])
    return queues


def judge_client(commands: Sequence[Command], queues: dict[str, list[Entry]], revisions: Revisions, *, infers_busy: bool) -> None:
    """Judges the commands of one client. `Probes` covers shared locks, so here all entries conflict."""
    by_name: dict[str, list[Command]] = defaultdict(list)
    for command in commands:
        if command.fields.get("name", "").startswith(_PREFIX):
            by_name[command.fields["name"]].append(command)
    grants = {(name, work.token) for name, each in by_name.items() for command in each for work in command.works}
    # A session that never had a grant counts as another client's, which can only excuse a `Busy`.
    sessions = {entry.session for name in by_name for entry in queues.get(name, ()) if (name, entry.created) in grants}
    for name, siblings in by_name.items():
        for command in filter(is_busy, siblings):
            assert command.result
            timeout = 0 if infers_busy else max(0, command.fields.get("timeout_ms", 0) / 1000 - TIMER_ERROR)
            start, end = command.sent + timeout, command.result.received
            first, last = revisions.at_least(start), revisions.at_most(end)
            holders = {entry.session for entry in queues.get(name, ()) if entry.created <= last and entry.deleted > first}
            # Otherwise the client's entries are this waiter itself, and holds that it has released.
            if not infers_busy and not any(_is_open(other, start, end) for other in siblings if other is not command):
                holders -= sessions
            problem = f"{command} reported Busy, but {name} had no other holder or waiter in the revisions {first} to {last}"
            require(holders, Claim.BUSY, problem, evidence(command))


def _is_open(command: Command, start: float, end: float) -> bool:
    return command.sent < end and (not command.result or command.result.received > start)


class BusyJudge:
    def __init__(self, app: App) -> None:
        self._app = app
        self._revisions = Revisions()

    async def sample(self) -> None:
        sent = now()
        response = await self._app.trial.api.call("/v3/kv/range", {"key": "AA=="})
        self._revisions.add(sent, now(), int(response["header"]["revision"]))

    async def keep_sampling(self) -> None:
        while True:
            await self.sample()
            await asyncio.sleep(_SAMPLE_PERIOD)

    async def judge(self) -> None:
        """Call it once every acquisition that can time out has ended."""
        queues = wait_queues(await read_events(self._app, _PREFIX))
        for client in self._app.clients:
            judge_client(client.driver.commands, queues, self._revisions, infers_busy=client.language.infers_busy)
