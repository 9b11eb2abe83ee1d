"""The locks, the election and the shard group that all clients share."""

import asyncio
import contextlib
import random

from ..api import Refused
from ..cluster import DATA_PREFIX
from ..driver import Command, Work
from .acquisitions import await_acquisition, excuses
from .app import IDLE_TICKS, TICK, App, Client
from .children import Children
from .claims import Claim, require
from .suspension import ride_out
from .values import TEXTS
from .watches import Put

#: A client nests locks only in this order, so that no deadlock is real.
_LOCKS = ("lock.a", "lock.b", "lock.c")
#: Independent loops per client. More than there are locks, so a client often queues behind itself.
_LOCK_LOOPS = 4
#: Enough calls in a row for a follower to send the client to the leader.
_BURST = 10
_ELECTION = "election.a"
_SHARD_GROUP = "shards.a"
#: Enough for a rebalance to move several shards of one worker.
_SHARDS = 24


async def _done(command: Command) -> Command:
    await command.done()
    return command


class Holds:
    def __init__(self, app: App) -> None:
        self.puts: list[Put] = []
        self._app = app
        self._children = Children(app)
        #: The number of writes in progress.
        self._writes = 0
        self._lock_loops: list[asyncio.Task[None]] = []

    async def prepare(self) -> None:
        await self._app.trial.api.call("/v1/history/keep", {"count": 100_000})

    def start(self, client: Client) -> None:
        app, name = self._app, client.driver.name
        for index in range(_LOCK_LOOPS):
            rng = app.settings.random(f"locks {len(app.clients)} {index}")
            self._lock_loops.append(app.spawn(self._take_locks(client, rng), client))
        app.spawn(self._campaign(client, app.settings.random(f"election {len(app.clients)}")), client)
        shards = client.driver.send("shards", group=_SHARD_GROUP, count=_SHARDS, worker=name, address=f"{name}:80")

        def on_start(work: Work) -> None:
            app.spawn(self._own_shard(work), client)

        shards.on_start = on_start
        client.loops.append(shards)

    async def _take_locks(self, client: Client, rng: random.Random) -> None:
        while not client.is_closing and not self._app.is_draining:
            index = rng.randrange(len(_LOCKS))
            limit = rng.choice(({}, {}, {"try": True}, {"timeout_ms": rng.randint(1, 10)}, {"timeout_ms": rng.randint(1, 200)}))
            in_background, own = rng.random() < 0.5, f"lock.burst.{client.driver.name}"
            then = rng.choice(([], [_LOCKS[index]], [own] * _BURST)) if in_background else []
            command = client.driver.send(
                "lock", name=_LOCKS[index], nests=not limit, background_release=in_background, then=then, **limit
            )
            await self._hold(client, command, () if limit else _LOCKS[index + 1 :], rng)
            self._judge_lock(client, command, *excuses(command))
            await asyncio.sleep(rng.uniform(0, 1))

    def _judge_lock(self, client: Client, command: Command, *expected: str) -> None:
        is_evicted = any(work.span.evicted for work in command.works)
        self._app.judge_result(client, command, *expected, *(["Lost"] if is_evicted else []))

    async def _hold(self, client: Client, command: Command, inner: tuple[str, ...], rng: random.Random) -> None:
        """Runs the block of a lock command, if it starts, and waits for the end of the command."""
        await await_acquisition(client, command)
        for work in command.works:
            self._children.add(client, work)
            await (self._evict(client, work, rng) if rng.random() < 0.15 else self._use(client, work, inner, rng))
            work.finish()
        await command.done()

    async def _use(self, client: Client, work: Work, inner: tuple[str, ...], rng: random.Random) -> None:
        await self._write(client, work, rng)
        if inner and rng.random() < 0.3:
            nested = work.send("nest", run="lock", name=rng.choice(inner), nests=True)
            await self._hold(client, nested, (), rng)
            self._judge_lock(client, nested)
        await asyncio.sleep(rng.choice((0, 0.05, 0.2)))
        await ride_out(self._app, client, work, rng)
        await self._app.confirm(work)

    async def _evict(self, client: Client, work: Work, rng: random.Random) -> None:
        """Force-releases a lock while its holder writes."""

        async def release() -> None:
            # The hold may have ended with its session.
            with contextlib.suppress(Refused):
                await self._app.trial.evict(work)

        async def write(delay: float) -> None:
            await asyncio.sleep(delay)
            await self._write(client, work, rng)

        await asyncio.gather(release(), *(write(delay) for delay in (0, 0, 0.002, 0.005)))

    async def hold_until_closed(self, client: Client, is_ready: asyncio.Event) -> None:
        """Keeps a block running into the client's shutdown, which must neither release its lock nor stop serving it."""
        name = f"lock.{client.driver.name}"
        command = client.driver.send("lock", name=name, nests=True)
        try:
            await client.driver.wait(f"the start or end of {command}", lambda: command.works or command.result)
            for work in command.works:
                self._app.judge_result(client, await _done(work.send("nest", name=f"{name}.inner")))
        finally:
            is_ready.set()
        await self._app.until(f"the shutdown of {client.driver.name}", lambda: client.is_closing)
        for work in command.works:
            # Outlasts the shard handlers and the leader's callback.
            await asyncio.sleep(4 * TICK)
            await self._app.confirm(work)
            work.finish()
        self._app.judge_result(client, await _done(command))

    async def _write(self, client: Client, work: Work, rng: random.Random) -> None:
        if self._app.is_draining:
            return
        key = f"{DATA_PREFIX}{work.span.resource}/{rng.choice(TEXTS)}"
        put = Put(key, f"{len(self.puts)} {rng.choice(TEXTS)}", work.span)
        self.puts.append(put)
        command = work.send("put", key=put.key, value=put.value)
        self._writes += 1
        try:
            put.error = (await command.done()).error
        finally:
            self._writes -= 1
        self._app.judge_result(client, command, *(["Lost"] if work.span.evicted else []))

    async def _campaign(self, client: Client, rng: random.Random) -> None:
        # Some SDKs campaign again after a term, and others return.
        while not client.is_closing:
            command = client.driver.send("lead", name=_ELECTION, value=client.driver.name)
            terms = 0
            while not command.result:
                await client.driver.wait(f"a term of {command}", lambda: command.works[terms:] or command.result)  # noqa: B023
                for work in command.works[terms:]:
                    terms += 1
                    self._children.add(client, work)
                    await asyncio.sleep(rng.uniform(0, 0.5))
                    # A close signals the leader.
                    if await work.is_safe():
                        await self._write(client, work, rng)
                    else:
                        is_excused = client.is_closing or not self._app.settings.is_strict
                        require(is_excused, Claim.HOLDS, f"{work.span} has lost {_ELECTION}")
                    await ride_out(self._app, client, work, rng)
                    work.finish()
            self._app.judge_result(client, command)

    async def _own_shard(self, work: Work) -> None:
        while not work.signal:
            await asyncio.sleep(2 * TICK)
            await self._app.confirm(work)
        work.finish("stop")

    async def await_idle(self) -> None:
        """Requires the locks to become free while the clients are open, because closing them would hide a leaked hold."""
        await self._app.until("all lock calls to end", lambda: all(loop.done() for loop in self._lock_loops), Claim.RELEASE)
        for name in _LOCKS:
            await self._app.trial.queued(name, 0)
        await self._app.until("the last fenced write", lambda: not self._writes)

    def _orphans(self) -> set[str]:
        """Returns the shards that have no handler."""
        works = (work for client in self._app.clients if not client.is_killed for loop in client.loops for work in loop.works)
        return set(map(str, range(_SHARDS))) - {work.shard for work in works if not work.ended}

    async def watch_shards(self) -> None:
        """Requires every handoff to be prompt, until the clients close for good."""
        ticks: dict[str, int] = {}
        while self._app.open_clients or not self._app.is_draining:
            await self._app.tick()
            ticks = {shard: ticks.get(shard, 0) + 1 for shard in self._orphans()}
            for shard, count in ticks.items():
                require(count < IDLE_TICKS, Claim.SHARDS, f"shard {shard} has had no handler for {count * TICK:.0f} s")

    def wanted(self, since: float) -> set[str]:
        """Returns the resources for which a client has been waiting, without a timeout, since that time."""
        commands = (command for client in self._app.open_clients for command in client.driver.commands if command.sent < since)
        waits = (each.fields for each in commands if each.fields["op"] == "lock" and not each.works and not each.result)
        locks = {fields["name"] for fields in waits if fields.get("nests")}
        return {_ELECTION, *locks, *(f"{_SHARD_GROUP} shard {shard}" for shard in range(_SHARDS))}

    async def await_all_shards(self) -> None:
        await self._app.until("every shard to have a handler", lambda: not self._orphans(), Claim.SHARDS)
