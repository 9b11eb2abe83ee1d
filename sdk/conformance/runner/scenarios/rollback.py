"""Scenario 40: the data directories are put back from copies, which looks like no recovery."""

import asyncio
import base64
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path

from ..case import case
from ..cluster import DATA_PREFIX, Cluster, ClusterOptions
from ..driver import Driver, Work
from ..trial import Trial
from ..waiting import until

#: Long enough for a session to outlast the restart, so that only a refused renewal can end it.
_TTL = 30
#: More revisions than the drivers use after the rollback, so that the cluster cannot catch up.
_LOST_WRITES = 200


async def _data_directories(cluster: Cluster) -> list[Path]:
    command_lines = [program.with_name("cmdline").read_text() for program in await cluster.programs()]
    flags = [flag for line in command_lines for flag in line.split("\0")]
    return [Path(flag.removeprefix("--data-dir=")) for flag in flags if flag.startswith("--data-dir=")]


async def _roll_back_under(t: Trial, start: Callable[[Driver], Awaitable[Work]]) -> None:
    driver = await t.driver(ttl=_TTL)
    copies = {data: t.cluster.directory / f"copy-{number}" for number, data in enumerate(await _data_directories(t.cluster))}

    async def copy() -> None:
        await t.cluster.control("kill", "all")
        for data, saved in copies.items():
            await asyncio.to_thread(shutil.copytree, data, saved)
        await t.cluster.control("heal")
        for _ in range(_LOST_WRITES):
            await t.api.call("/v3/kv/put", {"key": base64.b64encode(f"{DATA_PREFIX}padding".encode()).decode()})

    async def put_back() -> None:
        await t.cluster.control("kill", "all")
        for data, saved in copies.items():
            await asyncio.to_thread(shutil.rmtree, data)
            await asyncio.to_thread(shutil.copytree, saved, data)
        await t.cluster.control("heal")

    async def is_reported() -> bool:
        return any(problem.get("kind") == "ROLLED_BACK" for problem in (await t.api.call("/v1/overview", {})).get("problems", []))

    await t.together("copy the data directories", copy)
    work = await start(driver)
    await t.together("put the copies back", put_back)
    await work.signalled()
    await work.expect_lost("after the rollback")
    await until("the cluster to report the rollback", is_reported)
    await (await driver.hold(t.name("lock", "new"))).expect_safe("in a new session")


@case(40, seconds=25, cluster=ClusterOptions())
async def lock_is_rolled_back(t: Trial) -> None:
    """A lock that is missing from the copies is lost, although its session is in them. The cluster reports the rollback."""
    await _roll_back_under(t, lambda driver: driver.hold(t.name("lock")))


@case(40, seconds=25, cluster=ClusterOptions())
async def claim_is_rolled_back(t: Trial) -> None:
    """A job claim that is missing from the copies is lost, although its session is in them. The cluster reports the rollback."""

    async def claim(driver: Driver) -> Work:
        worker = driver.send("work", queue=t.name("queue"), concurrency=1, grace_ms=1000)
        await driver.push(t.name("queue"), "job")
        return await worker.started()

    await _roll_back_under(t, claim)
