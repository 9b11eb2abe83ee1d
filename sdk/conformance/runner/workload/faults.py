"""The faults of a run."""

import asyncio
import signal
from collections.abc import Awaitable, Callable

from ..cluster import MEMBERS
from .app import App, Client

#: A call of the development cluster, and the members that it hits.
_MEMBER_FAULTS = (
    ("kill", "leader"),
    ("kill", "all"),
    ("pause", "leader"),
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
            app.trial.log(f"fault: suspend {client.driver.name}")
            client.driver.process.signal(signal.SIGSTOP)
            await asyncio.sleep(rng.choice((1, app.settings.ttl + 1)))
            client.driver.process.signal(signal.SIGCONT)
