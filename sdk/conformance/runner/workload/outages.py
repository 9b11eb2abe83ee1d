"""Outages and partitions that outlast the TTL, and the recovery: rule 3 of "Outages" in docs/internals/session-protocol.md."""

import asyncio
import random
from collections.abc import Sequence

from ..driver import Command, Work
from ..waiting import PATIENCE, now
from .app import TICK, App, Client
from .claims import Claim, require
from .holds import Holds
from .suspension import Tenure

#: Seconds from the cluster's return, or the end of the old work, until new work starts.
_RECOVERY_LIMIT = 2


class Outages:
    def __init__(self, app: App, holds: Holds) -> None:
        self._app = app
        self._holds = holds
        #: Each client's worker on a queue of its own.
        self._workers: dict[Client, Command] = {}

    async def inflict(self) -> None:
        app, rng = self._app, self._app.settings.random("outages")
        app.spawn(app.measure_writes())
        await asyncio.gather(*map(self._start_worker, app.clients))
        faults = [self._stop_cluster, self._partition_clients] * app.settings.scale
        for number, fault in enumerate(rng.sample(faults, len(faults))):
            is_over = asyncio.Event()
            tenures = await asyncio.gather(*(self._prepare(client, number, is_over) for client in app.clients))
            await fault(rng)
            app.trial.log("fault: healed")
            await self._await_recovery()
            is_over.set()
            await asyncio.wait(tenures)

    async def _start_worker(self, client: Client) -> None:
        queue = f"queue.{client.driver.name}"
        await self._app.trial.api.call("/v1/queue/policy", {"queue": queue, "policy": {"backoff_ms": 20, "backoff_max_ms": 20}})
        self._workers[client] = client.driver.send("work", queue=queue, concurrency=1, grace_ms=1000)
        client.loops.append(self._workers[client])

    async def _prepare(self, client: Client, number: int, is_over: asyncio.Event) -> asyncio.Task[None]:
        """Gives a client a job and a hold that last throughout the next fault. Returns the task of the hold."""
        app, worker = self._app, self._workers[client]

        def on_start(work: Work) -> None:
            app.spawn(self._handle(work, is_over))

        await app.trial.jobs_become(worker.fields["queue"])
        worker.on_start, starts = on_start, len(worker.works)
        await client.driver.push(worker.fields["queue"], "job")
        await worker.started(starts + 1)
        rng = app.settings.random(f"tenure {client.language.name} {number}")
        return await Tenure(app, client, rng).begin(number, is_over)

    async def _handle(self, work: Work, is_over: asyncio.Event) -> None:
        while not work.signal and not is_over.is_set():
            await asyncio.sleep(TICK / 5)
        work.finish("stop" if work.signal else "ok")

    async def _stop_cluster(self, rng: random.Random) -> None:
        trial, ttl = self._app.trial, self._app.settings.ttl
        call = rng.choice(("kill", "pause"))
        if rng.random() < 0.5:
            trial.log(f"fault: {call} all")
            await trial.cluster.control(call, "all")
        else:
            trial.log(f"fault: {call} the leader and a follower")
            await trial.cluster.lose_quorum(call)
        # The long outage outlasts a clean-up that gives up after some seconds.
        await self._cut_off(self._app.clients, rng.choice((ttl + 2, ttl + 2, 3 * ttl + 2)))
        await trial.cluster.control("heal", None)

    async def _partition_clients(self, rng: random.Random) -> None:
        app = self._app
        clients = rng.sample(app.clients, rng.randint(1, (len(app.clients) + 1) // 2))
        app.trial.log(f"fault: partition {', '.join(client.driver.name for client in clients)}")
        proxies = [proxy for client in clients for proxy in client.proxies]
        for proxy in proxies:
            proxy.cut_off()
        await self._cut_off(clients, app.settings.ttl + 2)
        delivers_old_requests = rng.random() < 0.5
        for proxy in proxies:
            (proxy.resume if delivers_old_requests else proxy.reset)()

    async def _cut_off(self, clients: Sequence[Client], seconds: float) -> None:
        for client in clients:
            client.cut_off_since = now()
        await asyncio.sleep(seconds)
        for client in clients:
            client.cut_off_since = None

    async def _await_recovery(self) -> None:
        app, healed = self._app, now()
        # No session can expire now, so a client that waits for that exceeds any tolerance.
        leases = (await app.trial.api.call("/v3/lease/leases", {})).get("leases", [])
        renewals = [app.spawn(app.trial.keep_alive(lease["ID"])) for lease in leases]
        jobs = {worker.works[-1].span.resource for worker in self._workers.values()}
        idle_since = dict.fromkeys(self._holds.wanted(healed) | jobs, healed)
        while idle_since:
            wanted = self._holds.wanted(healed) | jobs
            works = [work for client in app.clients for work in client.driver.works if work.started > healed or not work.ended]
            served = {work.span.resource for work in works if work.started > healed or not work.signal}
            stopping = {work.span.resource for work in works}
            idle_since = {name: now() if name in stopping else time for name, time in idle_since.items() if name in wanted - served}
            if idle_since:
                name = min(idle_since, key=idle_since.__getitem__)
                idle, tolerance = now() - idle_since[name], app.tolerance(idle_since[name])
                problem = (
                    f"{name} has been idle for {idle:.2f} s; the limit is {_RECOVERY_LIMIT} s, and the tolerance {tolerance:.2f} s"
                )
                require(idle <= _RECOVERY_LIMIT + tolerance and now() < healed + PATIENCE, Claim.RECOVERY, problem)
                await asyncio.sleep(TICK / 5)
        app.trial.log(f"fault: recovered after {now() - healed:.2f} s")
        for task in renewals:
            task.cancel()
