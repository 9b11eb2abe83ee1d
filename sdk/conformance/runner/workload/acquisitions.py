"""Rules 1, 2 and 4 of "Outages" in docs/internals/session-protocol.md: the ways in which an acquisition may end."""

import asyncio
import itertools
import random

from ..driver import Command
from ..waiting import now
from .app import App, Client
from .claims import Claim, require
from .delays import SLACK

#: Seconds by which an acquisition may exceed its timeout.
_ALLOWANCE = 1.0
#: Seconds by which a timer may fire early, because of rounding.
TIMER_ERROR = 0.02
#: The runner holds this lock throughout.
_TAKEN = "lock.taken"
#: No client takes this lock in exclusive mode.
_SHARED = "lock.shared"
#: The prefix of locks that one loop takes repeatedly. Only its own pending releases can be in its way, which `busy` judges.
_OWN = "lock.own."
_POLLERS = 8
#: Seconds in which a free resource is acquired beside the pollers. It covers the reopening of a session's stream.
_PROGRESS_LIMIT = 5


def _ended(command: Command) -> float:
    """Returns when the acquisition returned."""
    if command.works:
        return command.works[0].started
    assert command.result
    return command.result.received


def evidence(command: Command) -> list[tuple[float, str]]:
    outcome = "a grant" if command.works else command.result
    return [(command.sent, f"{command} is sent: {command.fields}"), (_ended(command), f"it returns {outcome}")]


def _judge_duration(client: Client, command: Command, since: float, limit: float) -> None:
    elapsed, tolerance = _ended(command) - since, SLACK + client.delays.between(since, _ended(command))
    problem = f"{command} returned after {elapsed:.2f} s; the limit is {limit:.2f} s, and the tolerance {tolerance:.2f} s"
    require(elapsed <= limit + tolerance, Claim.TIMEOUT, problem, evidence(command))


def is_busy(command: Command) -> bool:
    return command.result is not None and command.result.error == "Busy"


async def await_acquisition(client: Client, command: Command) -> None:
    """Waits for the grant or the failure of an acquisition, and judges it."""
    await client.driver.wait(f"the start or end of {command}", lambda: command.works or command.result)
    if "timeout_ms" in command.fields:
        _judge_duration(client, command, command.sent, command.fields["timeout_ms"] / 1000 + _ALLOWANCE)
    if client.cut_off_since is not None and client.cut_off_since < command.sent:
        require(not is_busy(command), Claim.BUSY, f"{command} reported Busy without reaching a quorum", evidence(command))


def excuses(command: Command) -> list[str]:
    """Returns the errors with which an acquisition may have ended even without a fault."""
    if not command.fields.keys() & {"try", "timeout_ms"}:
        return []
    limit = command.fields.get("timeout_ms", 0) / 1000 + _ALLOWANCE
    return ["Busy", "Unavailable"] if _ended(command) - command.sent >= limit - TIMER_ERROR else ["Busy"]


class Probes:
    """Acquisitions whose correct outcome is known. Unlike the application's, they continue during an outage."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._numbers = itertools.count()
        self._loops: list[asyncio.Task[None]] = []

    async def prepare(self) -> None:
        await self._app.trial.rival(_TAKEN)

    def start(self, client: Client) -> None:
        app = self._app
        app.spawn(app.measure(client), client)
        for is_try in (False, True):
            rng = app.settings.random(f"probes {len(app.clients)} {is_try}")
            self._loops.append(app.spawn(self._probe(client, rng, is_try=is_try), client))

    def _unused(self, kind: str) -> str:
        return f"{kind}.free.{next(self._numbers)}"

    async def _probe(self, client: Client, rng: random.Random, *, is_try: bool) -> None:
        own = f"{_OWN}{client.driver.name}.{is_try}"
        while not client.is_closing and not self._app.is_draining:
            if not is_try and rng.random() < 0.3:
                await self._cancel(client, rng.uniform(0.05, 0.3))
            else:
                name = rng.choice((_TAKEN, _SHARED, self._unused("lock"), own))
                limit: dict[str, object] = {"try": True} if is_try else {"timeout_ms": rng.choice((1, 200))}
                if name == own:
                    await self._lock(client, name, background_release=True, **limit)
                await self._lock(client, name, shared=name == _SHARED, **limit)
            await asyncio.sleep(rng.uniform(0, 2))

    async def _lock(self, client: Client, name: str, **fields: object) -> None:
        command = client.driver.send("lock", name=name, **fields)
        await await_acquisition(client, command)
        may_be_busy = name == _TAKEN or name.startswith(_OWN)
        require(may_be_busy or not is_busy(command), Claim.BUSY, f"{command} found a free lock busy", evidence(command))
        for work in command.works:
            work.finish()
        await command.done()
        self._app.judge_result(client, command, *excuses(command))

    async def _cancel(self, client: Client, delay: float) -> None:
        command = client.driver.send("lock", name=_TAKEN, cancellable=True)
        await asyncio.sleep(delay)
        cancelled = now() if command.result else command.cancel().sent
        await command.done()
        _judge_duration(client, command, cancelled, 0)
        self._app.judge_result(client, command, "Cancelled")

    async def acquire_beside_try_locks(self, client: Client) -> None:
        """A join with a priority takes two commits, so other calls of the client can come between them."""
        app, is_over = self._app, False

        async def poll() -> None:
            while not is_over:
                await self._lock(client, _TAKEN, **{"try": True})

        pollers = [app.spawn(poll()) for _ in range(_POLLERS)]
        join = {"election": True, "value": client.driver.name, "priority": 1}
        for kind, fields in (("lock", {}), ("election", join), ("election", join)):
            command = client.driver.send("acquire", name=self._unused(kind), **fields)
            while not command.result:
                is_in_time = now() - command.sent <= _PROGRESS_LIMIT + app.tolerance(command.sent)
                require(is_in_time, Claim.ACQUISITION, f"{command} has not acquired a free {kind} beside try-locks")
                await asyncio.sleep(0.02)
            await command.ends_with(None, "Lost")
            for work in command.works:
                await work.send("release").done()
        is_over = True
        await asyncio.wait(pollers)

    async def await_idle(self) -> None:
        await self._app.until("all probes to end", lambda: all(loop.done() for loop in self._loops), Claim.RELEASE)
        await self._app.trial.queued(_TAKEN, 1)
        await self._app.trial.queued(_SHARED, 0)
