"""One run, from the start of the clients to the verdict."""

import asyncio
from collections import Counter
from collections.abc import Coroutine, Sequence

from ..cluster import MEMBERS
from ..history import violations
from ..languages import Language
from ..trial import Trial
from ..waiting import PATIENCE
from . import faults
from .acquisitions import Probes
from .app import App, Client
from .busy import BusyJudge
from .children import hold_bare_until_closed
from .claims import Claim, require
from .holds import Holds
from .jobs import Jobs, result_key
from .outages import Outages
from .plan import PIPELINE, QUEUES
from .settings import Faults, Settings
from .watches import Watches, judge_puts

#: The clients that close during the busy phase, for each unit of `Settings.scale`.
_CLOSES = 2
#: The grace periods of the clients, in seconds: none, one that ends during an outage, and one that outlasts it.
_GRACE_PERIODS = (0, 2, 30, 30, 30)
#: The share of clients that a run with crashes puts behind a buffering proxy.
_BUFFERED_SHARE = 0.3


class Run:
    def __init__(self, trial: Trial, settings: Settings, languages: Sequence[Language]) -> None:
        self._app = App(trial, settings)
        self._languages = languages
        self._jobs, self._holds, self._watches = Jobs(self._app), Holds(self._app), Watches(self._app)
        self._probes, self._busy = Probes(self._app), BusyJudge(self._app)

    async def perform(self) -> str:
        """Raises the first violation, or returns a summary."""
        app = self._app
        await app.run(self._phases())
        jobs, spans = self._jobs.all.values(), app.trial.spans
        holds = sum(not span.resource.startswith("job ") for span in spans)
        verdicts = (each.result for client in app.clients for each in client.driver.commands if each.fields["op"] == "resume")
        resumed = sum(not verdict.error for verdict in verdicts if verdict)
        return f"{len(jobs)} jobs, {len(spans) - holds} starts, {holds} holds ({resumed} resumed), {len(app.clients)} clients"

    async def _phases(self) -> None:
        app, jobs = self._app, self._jobs
        await jobs.prepare()
        await self._holds.prepare()
        await self._probes.prepare()
        # All start at once, and join in a fixed order.
        for client in await asyncio.gather(*map(self._start_client, self._languages)):
            self._join(client)
        app.spawn(app.supervise())
        app.spawn(self._busy.keep_sampling())
        await jobs.push_backlog()
        await jobs.begin()
        if app.settings.faults == Faults.NONE:
            app.spawn(self._holds.watch_shards())
        disturbances = [app.spawn(each) for each in self._disturbances()]
        busy_phase = [asyncio.sleep(app.settings.seconds)]
        if app.settings.faults == Faults.OUTAGES:
            busy_phase.append(Outages(app, self._holds).inflict())
        await asyncio.wait([app.spawn(each) for each in busy_phase])
        app.is_draining = True
        # Without their streams, the wait queues would drain by one grant per renewal.
        for proxy in (proxy for client in app.clients for proxy in client.proxies):
            proxy.flush_streams()
        await asyncio.wait(disturbances)
        await jobs.drain()
        jobs.repeat_unique()
        await jobs.fill_slots()
        await self._holds.await_all_shards()
        await self._judge()
        if app.settings.quota_bytes:
            await self._drain_full_store()

    def _disturbances(self) -> list[Coroutine[None, None, None]]:
        app = self._app
        if app.settings.faults == Faults.OUTAGES:
            # A client that closes in an outage leaves its session to expire, which would delay the recovery.
            return [self._watches.write_transactions()]
        always = [self._watches.write_transactions(), *map(self._close_one, range(_CLOSES * app.settings.scale))]
        if app.settings.faults == Faults.RESTARTS:
            return [*always, faults.restart_members(app)]
        if app.settings.faults == Faults.CRASHES:
            return [*always, self._crash()]
        return always

    async def _crash(self) -> None:
        """Aims the first two kills at a batch of unique jobs, which random faults could miss."""
        app, worker = self._app, self._jobs.first_batch_worker
        if not app.settings.is_released:
            await asyncio.wait([worker], timeout=PATIENCE)
            require(worker.done(), Claim.PROGRESS, "no part of the pipeline's first batch has started")
            if not (client := worker.result()).is_closing:
                app.trial.log(f"fault: kill {client.driver.name}")
                await asyncio.gather(self._kill(client), faults.kill_leader(app))
        await asyncio.gather(faults.crash_members(app), faults.crash_clients(app, self._kill))

    async def _drain_full_store(self) -> None:
        """Comes last, and has new clients, because a full store compacts the history that the other judges read."""
        app, jobs, is_full = self._app, self._jobs, asyncio.Event()
        for client in await asyncio.gather(*map(self._start_client, self._languages)):
            app.clients.append(client)
            jobs.start_workers(client)
        last_jobs = await jobs.push_shrinking(app.settings.random("full store").choice(app.open_clients))
        app.spawn(faults.keep_store_full(app, is_full))
        await is_full.wait()
        app.trial.log("fault: the store is full")
        await app.trial.api.call("/v1/queue/resume", {"queue": PIPELINE[0]})
        await app.until("the end of a chain", lambda: any(job.starts for job in last_jobs), Claim.FULL_STORE)
        await faults.kill_leader(app)
        await app.until("the end of all chains", lambda: all(job.starts for job in last_jobs), Claim.FULL_STORE)
        await jobs.drain()
        await jobs.judge()

    async def _start_client(self, language: Language) -> Client:
        trial, settings = self._app.trial, self._app.settings
        rng = settings.random(f"client {language.name} {len(self._app.clients)}")
        env = {"BATON_ENDPOINT_ORDER": "random"}
        if grace := 0 if settings.is_strict else rng.choice(_GRACE_PERIODS):
            env["BATON_SESSION_GRACE"] = f"{grace}s"
        is_buffered = settings.faults == Faults.CRASHES and not language.grpc and rng.random() < _BUFFERED_SHARE
        has_proxies = is_buffered or settings.faults == Faults.OUTAGES
        proxies = [trial.closed_port(member=member, terminate_tls=is_buffered) for member in MEMBERS if has_proxies]
        for proxy in proxies:
            if is_buffered and not self._app.is_draining:
                proxy.buffer_streams()
            await proxy.listen()
        driver = await trial.spawn(ttl=settings.ttl, via=[proxy.port for proxy in proxies], env=env, language=language)
        trial.log(f"{driver.name} has the settings {env}")
        if is_buffered:
            trial.log(f"fault: {driver.name} is behind a buffering proxy")
        return Client(language, driver, rng.random() < 0.8, proxies, grace)

    def _join(self, client: Client) -> None:
        self._app.clients.append(client)
        self._jobs.start_workers(client)
        self._holds.start(client)
        self._watches.start(client)
        if self._app.settings.faults != Faults.NONE:
            self._probes.start(client)

    async def _close_one(self, index: int) -> None:
        app, rng = self._app, self._app.settings.random(f"close {index}")
        await asyncio.sleep(rng.uniform(0, app.settings.seconds))
        await app.until("an open client", lambda: app.open_clients)
        client = rng.choice(app.open_clients)
        # A bare hold can leave the session to expire, which a strict run would not excuse.
        if not app.settings.is_strict:
            self._hold_bare(client)
        pushes = app.spawn(self._jobs.push_simple(client, QUEUES * 3))
        await asyncio.sleep(rng.uniform(0, 0.03))
        if not client.is_closing:
            await asyncio.gather(self._close(client), self._replace(client))
        await pushes

    def _close(self, client: Client) -> asyncio.Task[None]:
        async def close() -> None:
            command = client.driver.send("close")
            await command.done()
            client.is_closed = True
            self._app.judge_result(client, command)
            for loop in client.loops:
                await loop.done()
                self._app.judge_result(client, loop)
            await self._app.until(f"the work of {client.driver.name} to end", lambda: not client.tasks)

        client.is_closing = True
        return self._app.spawn(close())

    def _hold_bare(self, client: Client) -> asyncio.Event:
        """Gives a client that is about to close a bare hold, if its SDK keeps one. The event is set when the acquisition ends."""
        is_ready = asyncio.Event()
        if client.language.signals_children:
            self._app.spawn(hold_bare_until_closed(self._app, client, is_ready), client)
        else:
            is_ready.set()
        return is_ready

    async def _close_under_work(self, client: Client) -> None:
        """An idle client has nothing else that would delay its shutdown."""
        has_bare_hold, has_block = self._hold_bare(client), asyncio.Event()
        self._app.spawn(self._holds.hold_until_closed(client, has_block), client)
        await asyncio.gather(has_bare_hold.wait(), has_block.wait())
        await self._close(client)

    async def _kill(self, client: Client) -> None:
        client.is_closing = client.is_killed = True
        for task in client.tasks:
            task.cancel()
        for loop in client.loops:
            loop.on_start = lambda _: None
        client.driver.process.close()
        await self._replace(client)

    async def _replace(self, client: Client) -> None:
        self._join(await self._start_client(client.language))

    async def _judge(self) -> None:
        await self._jobs.judge()
        await self._holds.await_idle()
        if self._app.settings.faults == Faults.OUTAGES:
            # One at a time, on a quiet cluster: more traffic would overload a slow machine.
            for client in self._app.clients:
                await self._probes.acquire_beside_try_locks(client)
        await self._probes.await_idle()
        await self._busy.judge()
        history = await self._watches.history()
        await self._watches.judge(history)
        await asyncio.gather(*map(self._close_under_work, self._app.open_clients))
        judge_puts(self._holds.puts, history)
        results = Counter((change.key, change.value) for change in history)
        for job in self._jobs.all.values():
            count = results[result_key(job), job.plan.text]
            job.require(count == (job.plan.has_result and job.is_completed), Claim.EFFECTS, f"has written its result {count} times")
        for problem in violations(self._app.trial.spans):
            require(False, Claim.EXCLUSION, problem)
