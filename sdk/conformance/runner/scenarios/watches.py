"""Scenario 35: key watches that cannot continue without a gap."""

import base64
from functools import partial

from ..case import case
from ..cluster import DATA_PREFIX, ClusterOptions
from ..driver import Command
from ..proxy import Proxy
from ..trial import Trial
from ..waiting import expect, now


def _key(t: Trial, name: str) -> str:
    return base64.b64encode(f"{DATA_PREFIX}{t.language.name}/{name}".encode()).decode()


async def _watch(t: Trial) -> tuple[Command, Proxy]:
    """Returns a watch that has seen a key's creation and deletion, so that no key is evidence of its history."""
    driver, proxy = await t.proxied()
    watch = driver.send("watch", prefix=f"{DATA_PREFIX}{t.language.name}/", revision=1)
    for path in ("/v3/kv/put", "/v3/kv/deleterange"):
        await t.api.call(path, {"key": _key(t, "first")})
    await watch.wait("two changes", lambda: len(watch.events("change")) == 2)
    return watch, proxy


async def _write_elsewhere(t: Trial, count: int) -> str:
    """Returns the last revision."""
    responses = [await t.api.call("/v3/kv/put", {"key": "ZWxzZXdoZXJl"}) for _ in range(count)]
    return str(responses[-1]["header"]["revision"])


async def _compact(t: Trial) -> None:
    await t.api.call("/v3/kv/compaction", {"revision": await _write_elsewhere(t, 2)})


@case(35, quick=True, seconds=10, cluster=ClusterOptions())
async def dead_connection(t: Trial) -> None:
    """A watch notices a silently dead connection within seconds, also after a compaction has passed its position."""
    watch, proxy = await _watch(t)
    proxy.silence_connections()
    began = now()
    await t.api.call("/v3/kv/put", {"key": _key(t, "missed")})
    await t.together("compact", partial(_compact, t))
    await watch.driver.wait("the watch to notice", lambda: watch.result or len(watch.events("change")) > 2)
    t.within(15, now() - began, "noticing the dead connection")
    # On a loaded machine, the watch can reconnect before the compaction.
    expect(not watch.result or "compacted" in watch.result.message, f"the watch ended with {watch.result}")


@case(35, quick=True, seconds=20)
async def slow_link(t: Trial) -> None:
    """A watch delivers an event whose download takes longer than a dead connection may stay silent."""
    watch, proxy = await _watch(t)
    proxy.bytes_per_second = 100_000
    await t.api.call("/v3/kv/put", {"key": _key(t, "large"), "value": "eHh4" * 200_000})
    await watch.wait("the large event", lambda: len(watch.events("change")) == 3)


@case(35, quick=True, seconds=10, cluster=ClusterOptions())
async def unchanged_reset(t: Trial) -> None:
    """A watch fails after a cluster reset, even if the cluster has its old ID, the same keys and a higher revision."""
    watch, proxy = await _watch(t)
    proxy.cut_off()

    async def reset() -> None:
        revision = int(await _write_elsewhere(t, 1))
        await t.cluster.reset()
        await _write_elsewhere(t, revision)

    await t.together("reset the cluster", reset)
    proxy.reset()
    result = await watch.done()
    expect("reset" in result.message, f"the watch ended with {result}")
