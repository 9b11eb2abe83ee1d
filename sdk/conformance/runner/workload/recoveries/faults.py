"""The outages, their endings, and the restores."""

import asyncio
import contextlib
import random
from collections.abc import Mapping
from pathlib import Path

from ...api import Api, Refused
from ...waiting import now
from ..app import App, Client
from .plan import TTLS, Ending, Timeouts, draw_ending

_FLAPPING_SECONDS = 3


async def renew_sessions(api: Api) -> None:
    """Keeps every session alive, so that only its client can end a term or free a lock."""
    while True:
        for lease in (await api.call("/v3/lease/leases", {})).get("leases", []):
            # The client may have closed the session since.
            with contextlib.suppress(Refused):
                await api.call("/v3/lease/keepalive", {"ID": lease["ID"]})
        await asyncio.sleep(0.5)


async def inflict_outage(app: App, clients: Mapping[Client, Timeouts], rng: random.Random) -> dict[Client, float]:
    """Returns, once the cluster is back for all clients, the delay that each client's responses still have."""
    has_tls = bool(app.trial.cluster.certificates)
    endings = {
        client: draw_ending(rng, timeouts, is_opaque=has_tls or client.language.grpc) for client, timeouts in clients.items()
    }
    delays = {client: clients[client].delay(ending) for client, ending in endings.items()}
    # Most outages outlast every TTL, and the others end among the clients' deadlines.
    seconds = max(TTLS) + 0.5 if rng.random() < 0.75 else rng.uniform(2, max(TTLS))
    second_fault = (rng.uniform(0, 1.5), rng.uniform(1, 4)) if rng.random() < 0.3 else None
    for client, ending in endings.items():
        app.trial.log(f"fault: the outage will end {ending} for {client.driver.name}, which has {clients[client]}")
        slow_down(client, ending, delays[client])
    await _stop_service(app, rng, seconds)
    flapping = [client for client, ending in endings.items() if ending == Ending.FLAPPING]
    await asyncio.gather(*(_flap(client, random.Random(rng.random())) for client in flapping), _relapse(app, rng, second_fault))
    return delays


def slow_down(client: Client, ending: Ending, delay: float) -> None:
    for proxy in client.proxies:
        proxy.response_delay = delay if ending == Ending.SLOW_RESPONSES else 0
        proxy.commit_delay = delay if ending == Ending.SLOW_COMMITS else 0
        proxy.latency = delay if ending == Ending.LATE_RELEASES else 0
        proxy.delayed = rb"/v1/session/(release|close)"


async def _relapse(app: App, rng: random.Random, fault: tuple[float, float] | None) -> None:
    if fault:
        pause, seconds = fault
        await asyncio.sleep(pause)
        await _stop_service(app, rng, seconds)


async def _stop_service(app: App, rng: random.Random, seconds: float) -> None:
    trial, call = app.trial, rng.choice(("kill", "pause", "partition"))
    if call == "partition":
        trial.log("fault: partition all clients")
        proxies = [proxy for client in app.clients for proxy in client.proxies]
        for proxy in proxies:
            proxy.cut_off()
        await asyncio.sleep(seconds)
        delivers_old_requests = rng.random() < 0.5
        for proxy in proxies:
            (proxy.resume if delivers_old_requests else proxy.reset)()
    else:
        is_total = rng.random() < 0.5
        trial.log(f"fault: {call} {'all' if is_total else 'the leader and a follower'}")
        await (trial.cluster.control(call, "all") if is_total else trial.cluster.lose_quorum(call))
        await asyncio.sleep(seconds)
        await trial.cluster.control("heal", None)
    trial.log("fault: healed")


async def _flap(client: Client, rng: random.Random) -> None:
    end = now() + _FLAPPING_SECONDS
    while now() < end:
        for proxy in client.proxies:
            proxy.cut_off()
        await asyncio.sleep(rng.uniform(0.1, 0.8))
        for proxy in client.proxies:
            proxy.reset()
        await asyncio.sleep(rng.uniform(0, 0.3))


async def restore_cluster(app: App, backup: Path, rng: random.Random) -> None:
    """Takes the cluster away from all clients, and moves them to one that is restored from `backup`."""
    trial = app.trial
    proxies = [proxy for client in app.clients for proxy in client.proxies]
    trial.log("fault: partition all clients for a restore")
    for proxy in proxies:
        proxy.cut_off()
    port, api = await trial.cluster.restore(backup, trial.cleanup)
    await api.call("/v3/lease/leases", {})
    # A quick restore meets live sessions, and a slower one also suspended ones.
    await asyncio.sleep(rng.choice((0, 0, min(TTLS) - 1)))
    trial.log("fault: restored")
    for proxy in proxies:
        proxy.target = port
        proxy.reset()
    trial.api = api
