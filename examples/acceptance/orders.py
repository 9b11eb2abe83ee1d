"""Usage: python -m acceptance.orders BATOND BUILDS LOGS COUNT. Runs COUNT orders through worker kills and leader kills."""

import asyncio
import contextlib
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from runner.api import Api, Json
from runner.cluster import Cluster
from runner.waiting import Failure, expect, now, until

from .audit import CHARGE, INVOICE, NOTIFY, QUEUES, audit, read_spans
from .cluster import add_user, secure_cluster
from .pipeline import Producer, Workers

#: Each batch of orders gets one kill, in this rotation.
VICTIMS = ("go", "node", "leader")
KILLS_MIN = 2 * len(VICTIMS)
BATCH_MAX = 200
ORDERS_MIN = 200
#: The queues that each worker serves.
SERVED = {"go": (CHARGE, NOTIFY), "node": (INVOICE,)}
#: A short TTL and backoff redeliver the jobs of a killed worker sooner.
WORKER_SETTINGS = {"BATON_TTL": "3s"}
POLICY = {"completed_retention_ms": 24 * 3600 * 1000, "backoff_ms": 100, "backoff_max_ms": 1000}


async def list_jobs(api: Api, queue: str, state: str) -> list[Json]:
    jobs: list[Json] = []
    cursor = ""
    while True:
        page = await api.call("/v1/queue/jobs", {"queue": queue, "state": state, "after": cursor, "most": 1000})
        jobs += page.get("jobs", [])
        if not (cursor := page.get("next", "")):
            return jobs


async def count_jobs(api: Api) -> Counter[str]:
    """Returns the pipeline's numbers of `completed` and `unfinished` jobs. Fails if a job is dead."""
    counts: Counter[str] = Counter()
    # In pipeline order, so that a job that moves to the next queue meanwhile is counted at least once.
    for queue in QUEUES:
        stats = await api.call("/v1/queue/stats", {"queue": queue})
        expect(not int(stats.get("dead", 0)), f"{queue} has dead-lettered jobs: {stats}")
        counts["completed"] += int(stats.get("completed", 0))
        counts["unfinished"] += sum(int(stats.get(state, 0)) for state in ("free", "delayed", "taken", "behind"))
    return counts


async def kill_worker(api: Api, workers: Workers, queues: Sequence[str], placed: asyncio.Task[None]) -> None:
    """Kills a replica that has a claim, or any replica once the batch is done."""

    async def try_kill() -> bool:
        workers.check()
        for queue in queues:
            for info in await list_jobs(api, queue, "CLAIMED"):
                if info["worker"] in workers.replicas:
                    workers.kill(info["worker"])
                    return True
        if placed.done() and not (await count_jobs(api))["unfinished"]:
            workers.kill(next(iter(workers.replicas)))
            return True
        return False

    await until(f"a claim in {' or '.join(queues)}", try_kill)


async def kill_leader(cluster: Cluster) -> None:
    await cluster.control("kill", "leader")
    # This write waits for the election, so the old leader cannot win it.
    await cluster.api.call("/v3/kv/put", {"key": "ZWxlY3RlZA=="})
    await cluster.control("heal", None)


async def drain(api: Api, backlog: int) -> None:
    """Waits until at most `backlog` jobs are unfinished, as long as jobs keep completing."""
    counts = await count_jobs(api)

    async def has_progressed() -> bool:
        nonlocal counts
        before, counts = counts, await count_jobs(api)
        return counts["completed"] > before["completed"] or counts["unfinished"] <= backlog

    while counts["unfinished"] > backlog:
        await asyncio.sleep(0.2)
        await until(f"progress of {counts['unfinished']} unfinished jobs", has_progressed)


async def process(cluster: Cluster, builds: Path, logs: Path, orders: Sequence[Json]) -> Counter[str]:
    """Runs the pipeline until it has finished all orders, and returns the number of kills per victim."""
    for queue in QUEUES:
        await cluster.api.call("/v1/queue/policy", {"queue": queue, "policy": POLICY})
    # A worker also needs the queues of its follow-ups.
    grants = {"shop": (CHARGE,), "go": QUEUES, "node": (INVOICE, NOTIFY)}
    users = {name: await add_user(cluster, name, (f"queue {queue}" for queue in queues)) for name, queues in grants.items()}
    commands: dict[str, list[str | Path]] = {
        "go": [builds / "go/orders", "work"],
        "node": ["node", builds / "node/invoice.ts"],
    }
    kills: Counter[str] = Counter()
    with contextlib.ExitStack() as cleanup:
        producer = cleanup.enter_context(contextlib.closing(Producer([builds / "go/orders", "place"], logs, users["shop"])))
        workers = {
            name: cleanup.enter_context(contextlib.closing(Workers(name, command, logs, users[name] | WORKER_SETTINGS)))
            for name, command in commands.items()
        }
        size = min(len(orders) // KILLS_MIN, BATCH_MAX)
        for start in range(0, len(orders), size):
            batch = orders[start : start + size]
            victim = VICTIMS[kills.total() % len(VICTIMS)]
            # A small backlog spreads the kills over the whole run.
            await drain(cluster.api, size)
            producer.send(batch)
            await producer.placed(start + len(batch) // 4)
            placed = asyncio.create_task(producer.placed(start + len(batch)))
            kill = kill_leader(cluster) if victim == "leader" else kill_worker(cluster.api, workers[victim], SERVED[victim], placed)
            await asyncio.gather(kill, placed)
            kills[victim] += 1
        await drain(cluster.api, 0)
        for replicas in workers.values():
            replicas.check()
    return kills


async def run(batond: Path, builds: Path, logs: Path, count: int) -> None:
    expect(count >= ORDERS_MIN, f"the number of orders is {count}, but must be at least {ORDERS_MIN} to keep the workers busy")
    orders = [{"id": str(number), "customer": f"customer-{number}@example.com", "cents": 100 + number} for number in range(count)]
    async with secure_cluster(batond, logs) as cluster:
        began = now()
        kills = await process(cluster, builds, logs, orders)
        seconds = now() - began
        completed = {queue: await list_jobs(cluster.api, queue, "COMPLETED") for queue in QUEUES}
    spans = list(read_spans(logs.glob("*.jsonl")))
    audit(orders, completed, spans)
    retries = sum(info["job"]["attempt"] - 1 for infos in completed.values() for info in infos)
    expect(retries, "no kill interrupted a job, so the run shows nothing")
    reruns = len(spans) - count * (1 + len(QUEUES))
    print(
        f"{count} orders took {seconds:.0f} s, with {kills['go']} Go worker, {kills['node']} TypeScript worker and "
        f"{kills['leader']} leader kills. {retries} attempts were retried, and {reruns} handler runs ended unacknowledged.\n"
        "Each step was acknowledged once and has its output, and each order has one trace."
    )


if __name__ == "__main__":
    batond, builds, logs = map(Path, sys.argv[1:4])
    try:
        asyncio.run(run(batond, builds, logs, int(sys.argv[4])))
    except Failure as failure:
        sys.exit(f"FAILED: {failure}\nLogs: {logs}")
