"""Every client's watch, and the judges of the writes that it must see."""

import asyncio
import base64
import contextlib
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise, zip_longest
from typing import NamedTuple

from ..api import Json
from ..cluster import DATA_PREFIX
from ..driver import Command
from ..history import Span
from .app import App, Client
from .claims import Claim, require

_END = "end"


class Change(NamedTuple):
    revision: int
    key: str
    value: str


@dataclass
class Put:
    """A fenced write. Its value is unique."""

    key: str
    value: str
    hold: Span
    error: str | None = "OutcomeUnknown"


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


async def read_events(app: App, prefix: str) -> list[Json]:
    """Writes a last key under `prefix`, and returns all events of the prefix up to that write."""
    api, last, events = app.trial.api, _encode(prefix + _END), []
    revision = (await api.call("/v3/kv/put", {"key": last}))["header"]["revision"]
    keys = {"key": _encode(prefix), "range_end": _encode(prefix[:-1] + chr(ord(prefix[-1]) + 1)), "start_revision": 1}
    async with contextlib.aclosing(api.stream("/v3/watch", {"create_request": keys})) as stream:
        async for message in stream:
            for event in message.get("events", ()):
                events.append(event)
                if event["kv"]["mod_revision"] == revision:
                    return events
    raise OSError("the runner's own watch has failed")


def _changes(watch: Command) -> list[Change]:
    return [Change(int(event.fields["revision"]), event.fields["key"], event.fields["value"]) for event in watch.events("change")]


class Watches:
    def __init__(self, app: App) -> None:
        self._app = app
        self._watches: dict[Client, Command] = {}

    def start(self, client: Client) -> None:
        self._watches[client] = client.driver.send("watch", prefix=DATA_PREFIX, revision=1)

    async def write_transactions(self) -> None:
        """Gives the watches revisions with several events."""
        rng = self._app.settings.random("transactions")
        while not self._app.is_draining:
            keys = (f"{DATA_PREFIX}batch/{number}" for number in rng.sample(range(10), rng.randint(2, 5)))
            await self._app.trial.api.call("/v3/kv/txn", {"success": [{"request_put": {"key": _encode(key)}} for key in keys]})
            await asyncio.sleep(rng.uniform(0, 2))

    async def history(self) -> list[Change]:
        """Marks the end of the run, and returns all changes until then."""
        kvs = (event["kv"] for event in await read_events(self._app, DATA_PREFIX))
        return [Change(int(kv["mod_revision"]), decode(kv["key"]), decode(kv.get("value", ""))) for kv in kvs]

    async def judge(self, history: Sequence[Change]) -> None:
        for client, watch in self._watches.items():
            if not client.is_closing:
                await self._await_end(watch)
            seen = _changes(watch)
            expected = history[: len(seen)] if client.is_closing else history
            for got, wanted in zip_longest(seen, expected):
                require(got == wanted, Claim.WATCH, f"{watch} yielded {got!r:.200} instead of {wanted!r:.200}")

    async def _await_end(self, watch: Command) -> None:
        def has_ended() -> object:
            return watch.result or any(change.key == DATA_PREFIX + _END for change in _changes(watch)[-1:])

        await self._app.until(f"{watch} to reach the last change", has_ended, Claim.WATCH)
        require(not watch.result, Claim.WATCH, f"{watch} ended with {watch.result}")


def judge_puts(puts: Iterable[Put], history: Sequence[Change]) -> None:
    counts = Counter((change.key, change.value) for change in history)
    revisions = {(change.key, change.value): change.revision for change in history}
    applied = []
    for put in puts:
        count = counts[put.key, put.value]
        allowed = {None: (1,), "OutcomeUnknown": (0, 1)}.get(put.error, (0,))
        problem = f"the write of {put.value!r} by {put.hold} ended with {put.error or 'success'}, and was applied {count} times"
        require(count in allowed, Claim.NO_EFFECT if put.error else Claim.VALUES, problem)
        if count:
            applied.append((put.hold.resource, revisions[put.key, put.value], put.hold.token))
    for (resource, _, token), (next_resource, revision, next_token) in pairwise(sorted(applied)):
        problem = f"token {next_token} wrote under {resource} at revision {revision}, after token {token}"
        require(resource != next_resource or token <= next_token, Claim.EXCLUSION, problem)
