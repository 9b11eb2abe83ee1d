"""Usage: python -m acceptance BATOND BUILDS LOGS. `examples/check` builds the services into BUILDS, and runs this."""

import asyncio
import contextlib
import sys
from collections.abc import Awaitable
from pathlib import Path

from runner.cluster import Cluster
from runner.waiting import Failure, now

from .cluster import add_user, secure_cluster
from .service import Service

#: Longer than the default TTL, so every session is lost.
OUTAGE_SECONDS = 15


def commands(builds: Path) -> dict[str, list[str | Path]]:
    django = builds / "django"
    return {
        "spring-boot": ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-jar", builds / "spring-boot/target/example.jar"],
        "django": ["env", "-C", django, django / ".venv/bin/gunicorn"],
        "node": ["node", builds / "node/server.ts"],
        "go": [builds / "go/example"],
        "axum": [builds / "axum/example"],
    }


def grants(name: str) -> list[str]:
    queues = ["queue axum.mail"] if name == "axum" else []
    return [f"lock {name}.export", f"election {name}.cleanup", *queues]


async def outage(cluster: Cluster) -> None:
    await cluster.control("kill", "all")
    await asyncio.sleep(OUTAGE_SECONDS)
    await cluster.control("heal", None)


async def run(batond: Path, builds: Path, logs: Path) -> None:
    began = now()
    services: list[Service] = []

    async def survive(event: str, *steps: Awaitable[None]) -> None:
        print(f"{now() - began:3.0f} s: {event}", flush=True)
        await asyncio.gather(*steps)
        await asyncio.gather(*(service.works() for service in services))

    async with secure_cluster(batond, logs) as cluster, contextlib.AsyncExitStack() as cleanup:
        users = {name: await add_user(cluster, name, grants(name)) for name in commands(builds)}
        for name, command in commands(builds).items():
            services.append(cleanup.enter_context(contextlib.closing(Service(name, command, logs, users[name]))))
        await survive("start")
        await survive("restart of the Raft leader", cluster.control("restart", "leader"))
        await survive("outage", outage(cluster))
        await survive("rolling deployment", *(service.deploy() for service in services))
        for service in services:
            service.journal.running()
    print(f"{now() - began:3.0f} s: work never overlapped, and always resumed")


if __name__ == "__main__":
    batond, builds, logs = map(Path, sys.argv[1:])
    try:
        asyncio.run(run(batond, builds, logs))
    except Failure as failure:
        sys.exit(f"FAILED: {failure}\nLogs: {logs}")
