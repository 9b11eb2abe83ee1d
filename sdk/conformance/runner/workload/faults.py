"""The faults of a run."""

import asyncio
import base64
import signal
from collections.abc import Awaitable, Callable

from ..api import Refused
from ..cluster import MEMBERS
from .app import TICK, App, Client

#: A call of the development cluster, and the members that it hits.
_MEMBER_FAULTS = (
    ("kill", "leader"),
    ("kill", "all"),
    ("pause", "leader"),
    ("pause", "all"),
    ("stop", "leader"),
    ("restart", "leader"),
    ("partition", "leader"),
    ("cut-off-clients", "followers"),
    ("cut-off-clients", "all"),
    ("move-leader", None),
)


async def restart_members(app: App) -> None:
    rng = app.settings.random("restarts")
    for member in rng.sample(MEMBERS, len(MEMBERS)):
        await asyncio.sleep(rng.uniform(0, app.settings.seconds / 4))
        app.trial.log(f"fault: restart m{member}")
        await app.trial.cluster.control("restart", member)


async def kill_leader(app: App) -> None:
    app.trial.log("fault: kill leader")
    await app.trial.cluster.control("kill", "leader")
    await app.trial.cluster.control("heal", None)
    app.trial.log("fault: healed")


async def keep_store_full(app: App, is_full: asyncio.Event) -> None:
    """Also takes the room that a compaction frees."""
    value, count = base64.b64encode(app.settings.random("filler").randbytes(1 << 20)).decode(), 0
    while True:
        try:
            await app.trial.api.call("/v3/kv/put", {"key": base64.b64encode(b"filler/%d" % count).decode(), "value": value})
            count += 1
        except Refused as error:
            if error.reason != "QUOTA_EXCEEDED":
                raise
            is_full.set()
            await asyncio.sleep(TICK)


async def crash_members(app: App) -> None:
    rng = app.settings.random("member faults")
    while not app.is_draining:
        await asyncio.sleep(rng.uniform(0.5, 3))
        call, members = rng.choice(_MEMBER_FAULTS)
        app.trial.log(f"fault: {call} {members or ''}")
        await app.trial.cluster.control(call, members)
        await asyncio.sleep(rng.choice((1, 2, app.settings.ttl + 1)))
        await app.trial.cluster.control("heal", None)
        app.trial.log("fault: healed")


async def crash_clients(app: App, kill: Callable[[Client], Awaitable[None]]) -> None:
    rng = app.settings.random("client faults")
    while not app.is_draining:
        await asyncio.sleep(rng.uniform(1, 4))
        if not app.open_clients:
            continue
        client = rng.choice(app.open_clients)
        if rng.random() < 0.4:
            app.trial.log(f"fault: kill {client.driver.name}")
            await kill(client)
        else:
            others = (other for other in app.open_clients if rng.random() < 0.4)
            await _suspend(app, {client, *others}, rng.choice((1, app.settings.ttl + 2, app.settings.ttl + 2)))


async def _suspend(app: App, clients: set[Client], seconds: float) -> None:
    for client in clients:
        app.trial.log(f"fault: suspend {client.driver.name}")
        client.driver.process.signal(signal.SIGSTOP)
    await asyncio.sleep(seconds)
    for client in clients:
        # The client reads these checks before it can hear from the cluster.
        for work in (work for loop in client.loops for work in loop.works if work.shard and not work.ended):
            app.spawn(app.confirm(work), client)
    await asyncio.sleep(0)
    for client in clients:
        client.driver.process.signal(signal.SIGCONT)
