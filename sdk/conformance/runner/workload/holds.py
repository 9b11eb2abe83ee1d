"""The locks, the election and the shard group that all clients share."""

import asyncio
import random

from ..cluster import DATA_PREFIX
from ..driver import Command, Work
from .app import TICK, App, Client
from .claims import Claim, require
from .values import TEXTS
from .watches import Put

#: A client nests locks only in this order, so that no deadlock is real.
_LOCKS = ("lock.a", "lock.b", "lock.c")
_ELECTION = "election.a"
_SHARD_GROUP = "shards.a"
_SHARDS = 8


class Holds:
    def __init__(self, app: App) -> None:
        self.puts: list[Put] = []
        self._app = app
        #: The number of writes in progress.
        self._writes = 0

    def start(self, client: Client) -> None:
        app, name = self._app, client.driver.name
        # Deadlock detection takes a Rust session for one thread, so its independent holds could close a cycle.
        for index in range(1 if client.language.grpc else 2):
            app.spawn(self._take_locks(client, app.settings.random(f"locks {len(app.clients)} {index}")), client)
        app.spawn(self._campaign(client, app.settings.random(f"election {len(app.clients)}")), client)
        shards = client.driver.send("shards", group=_SHARD_GROUP, count=_SHARDS, worker=name, address=f"{name}:80")

        def on_start(work: Work) -> None:
            app.spawn(self._own_shard(work), client)

        shards.on_start = on_start
        client.loops.append(shards)

    async def _take_locks(self, client: Client, rng: random.Random) -> None:
        while not client.is_closing and not self._app.is_draining:
            index = rng.randrange(len(_LOCKS))
            limit = rng.choice(({}, {}, {"try": True}, {"timeout_ms": rng.randint(1, 200)}))
            command = client.driver.send("lock", name=_LOCKS[index], nests=not limit, **limit)
            await self._hold(client, command, _LOCKS[index + 1 :] if not limit else (), rng)
            self._app.judge_result(client, command, *(["Busy"] if limit else []))
            await asyncio.sleep(rng.uniform(0, 1.5))

    async def _hold(self, client: Client, command: Command, inner: tuple[str, ...], rng: random.Random) -> None:
        """Runs the block of a lock command, if it starts, and waits for the end of the command."""
        await client.driver.wait(f"the start or end of {command}", lambda: command.works or command.result)
        for work in command.works:
            await self._write(client, work, rng)
            if inner and rng.random() < 0.3:
                nested = work.send("nest", run="lock", name=rng.choice(inner), nests=True)
                await self._hold(client, nested, (), rng)
                self._app.judge_result(client, nested)
            await asyncio.sleep(rng.choice((0, 0.05)))
            # Rust's `close` does not wait for a hold with a timeout, which is not a block.
            if command.fields["nests"] or not client.language.grpc:
                await self._app.confirm(work)
            work.finish()
        await command.done()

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
        self._app.judge_result(client, command)

    async def _campaign(self, client: Client, rng: random.Random) -> None:
        # Some SDKs campaign again after a term, and others return.
        while not client.is_closing:
            command = client.driver.send("lead", name=_ELECTION, value=client.driver.name)
            terms = 0
            while not command.result:
                await client.driver.wait(f"a term of {command}", lambda: command.works[terms:] or command.result)  # noqa: B023
                for work in command.works[terms:]:
                    terms += 1
                    await asyncio.sleep(rng.uniform(0, 0.5))
                    # A close signals the leader.
                    if await work.is_safe():
                        await self._write(client, work, rng)
                    else:
                        is_excused = client.is_closing or not self._app.settings.is_strict
                        require(is_excused, Claim.HOLDS, f"{work.span} has lost {_ELECTION}")
                    work.finish()
            self._app.judge_result(client, command)

    async def _own_shard(self, work: Work) -> None:
        while not work.signal:
            await asyncio.sleep(2 * TICK)
            await self._app.confirm(work)
        work.finish("stop")

    async def await_writes(self) -> None:
        await self._app.until("the last fenced write", lambda: not self._writes)

    async def await_all_shards(self) -> None:
        def owned() -> set[str]:
            works = (work for client in self._app.open_clients for loop in client.loops for work in loop.works)
            return {work.shard for work in works if work.shard and not work.ended and not work.signal}

        await self._app.until("every shard to have a handler", lambda: len(owned()) == _SHARDS)
