"""Producers, workers and the handlers' part of the application."""

import asyncio
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from ..api import Json
from ..cluster import DATA_PREFIX
from ..driver import Command, Work
from ..waiting import PATIENCE, now
from .app import IDLE_TICKS, TICK, App, Client
from .claims import Claim, require
from .oracle import Job, Start, judge_current_features, judge_end, judge_order, judge_relations, judge_slots, judge_start
from .plan import CAPACITIES, PIPELINE, QUEUES, QUOTA_JOBS, TENANT_CONCURRENCY, Burst, Generator, Link
from .settings import Faults

_ALL_QUEUES = (*QUEUES, *PIPELINE)
_POLICY = {"backoff_ms": 20, "backoff_max_ms": 100, "completed_retention_ms": 3_600_000, "tenant_concurrency": TENANT_CONCURRENCY}
#: Longer than any job, so that a stopping worker lets all handlers finish.
_GRACE_MS = 120_000
#: How often a producer tries to complete a burst of unique jobs.
_PUSH_TRIES = 5


def result_key(job: Job) -> str:
    return f"{DATA_PREFIX}results/{job.plan.number}"


@dataclass(eq=False)
class _Worker:
    client: Client
    command: Command
    queues: list[str]
    slots: int
    running: list[Job] = field(default_factory=list)
    #: The ticks since the worker last started a job or was full.
    idle_ticks: int = 0

    def __str__(self) -> str:
        return f"worker {self.command.id} of {self.client.driver.name}"


class Jobs:
    def __init__(self, app: App) -> None:
        self.all: dict[int, Job] = {}
        self._app = app
        self._api = app.trial.api
        self._settings = app.settings
        self._generator = Generator(app.settings)
        self._bursts = self._generator.bursts()
        self._workers: list[_Worker] = []
        #: The tasks that push or cancel.
        self._producers: list[asyncio.Task[None]] = []
        self._are_slots_full = asyncio.Event()
        #: The client that starts the first part of a batch of unique jobs.
        self.first_batch_worker: asyncio.Future[Client] = asyncio.get_running_loop().create_future()
        #: The number of starts and outcomes so far.
        self._steps = 0
        for burst in self._bursts:
            for plan in burst.jobs:
                if plan.number not in self.all:
                    self._add(Job(plan, link=burst.link))

    def _add(self, job: Job) -> Job:
        self.all[job.plan.number] = job
        if job.plan.after:
            job.parts = [part for part in self.all.values() if part.plan.part_of == job.plan.after]
        if job.plan.follow_up:
            self._add(Job(job.plan.follow_up, parent=job))
        return job

    async def prepare(self) -> None:
        """Pauses the queues, so that all workers begin with a backlog."""
        for queue in _ALL_QUEUES:
            capacity = {"capacity": CAPACITIES[queue]} if queue in CAPACITIES else {}
            await self._api.call("/v1/queue/policy", {"queue": queue, "policy": _POLICY | capacity})
            await self._api.call("/v1/queue/pause", {"queue": queue})
        if not self._settings.is_released:
            await self._api.call("/v1/queue/policy", {"queue": PIPELINE[0], "policy": {"unique_for_ms": 3_600_000}})
            await self._api.call("/v1/quota/set", {"queue": PIPELINE[-1], "max_keys": QUOTA_JOBS * self._settings.scale})

    def start_workers(self, client: Client) -> None:
        rng = self._settings.random(f"workers of {client.language.name} {len(self._workers)}")
        # The first workers of the clients cover all queues between them.
        own = [QUEUES[self._app.clients.index(client) % len(QUEUES)]]
        for queues in (own, rng.sample(QUEUES, rng.randint(1, len(QUEUES))) if self._open_workers() else list(QUEUES)):
            slots = rng.choice((8, 12, 16) if queues is own else (1, 2, 4, 8))
            self._start_worker(client, queues, slots)
        self._start_worker(client, list(PIPELINE), rng.choice((1, 2)))

    def _start_worker(self, client: Client, queues: list[str], slots: int) -> None:
        command = client.driver.send("work", queue=",".join(queues), concurrency=slots, grace_ms=_GRACE_MS)
        worker = _Worker(client, command, queues, slots)

        def on_start(work: Work) -> None:
            self._app.spawn(self._handle(worker, work), worker.client)

        worker.command.on_start = on_start
        worker.client.loops.append(worker.command)
        self._workers.append(worker)

    async def push_backlog(self) -> None:
        await asyncio.gather(*(self._produce(burst) for burst in self._bursts if burst.at == 0))

    async def begin(self) -> None:
        """Resumes the queues, and schedules the remaining pushes."""
        await asyncio.gather(*(self._api.call("/v1/queue/resume", {"queue": queue}) for queue in _ALL_QUEUES))
        self._producers += [self._app.spawn(self._produce(burst)) for burst in self._bursts if burst.at > 0]
        if self._settings.faults == Faults.NONE:
            self._app.spawn(self._watch_slots())

    async def _produce(self, burst: Burst) -> None:
        await asyncio.sleep(burst.at)
        is_unique = bool(burst.jobs[0].unique_key)
        rng = self._settings.random(f"producer {burst.name}" + (f" at {burst.at}" if is_unique else ""))
        for _ in range(_PUSH_TRIES if is_unique else 1):
            await self._app.until("an open client", lambda: self._app.open_clients)
            await self._push_burst(rng.choice(self._app.open_clients), burst)
            if all(self.all[plan.number].is_accepted for plan in burst.jobs):
                return

    def repeat_unique(self) -> None:
        """Pushes the unique jobs once more, after `drain` has seen them acknowledged."""
        bursts = {burst.name: replace(burst, at=0) for burst in self._bursts if burst.jobs[0].unique_key}
        self._producers += [self._app.spawn(self._produce(burst)) for burst in bursts.values()]

    async def _push_burst(self, client: Client, burst: Burst) -> None:
        pushes: list[asyncio.Task[None]] = []
        for plan in burst.jobs:
            if plan.after:
                await asyncio.wait(pushes)
                accepted = [part.is_accepted for part in self.all[plan.number].parts]
                # A part that a repetition adds after the release would rightly run the waiting job again.
                if not (all(accepted) if plan.unique_key else any(accepted)):
                    break
            pushes.append(self._app.spawn(self._push(client, burst, self.all[plan.number]), client))
            # Threads have no order of calls unless each call waits for the previous one.
            if burst.link != Link.NOTHING and not client.language.event_loop:
                await asyncio.wait(pushes[-1:])
                if client.is_closing:
                    break
        await asyncio.wait(pushes)

    async def _push(self, client: Client, burst: Burst, job: Job) -> None:
        if client.is_closing:
            return
        plan = job.plan
        options: dict[str, object] = {"attempts": plan.attempts} if plan.attempts else {}
        named = {**plan.relations, "key": plan.unique_key, "allow_dead_parts": plan.allows_dead_parts}
        options |= {name: value for name, value in named.items() if value}
        if burst.link != Link.NOTHING:
            options |= {"group" if burst.link == Link.GROUP else "key": burst.name, "replace": burst.link == Link.REPLACED_KEY}
        command = client.driver.send("push", queue=plan.queue, payload=plan.payload.decode("latin-1"), **options)
        job.note(command.sent, f"{client.driver.name} pushes {len(plan.payload)} bytes with {options}")
        try:
            result = await command.done()
        except asyncio.CancelledError:
            job.record_push({"error": "OutcomeUnknown"})
            raise
        job.record_push(result.fields)
        job.note(result.received, f"the push ends with {result if result.error else result.fields}")
        self._app.judge_result(client, command, *(["OutcomeUnknown"] if client.is_closing else []))
        if plan.cancel_after is not None and job.is_accepted:
            self._producers.append(self._app.spawn(self._cancel(job, plan.cancel_after)))

    async def _cancel(self, job: Job, delay: float) -> None:
        await asyncio.sleep(delay)
        job.cancelled = now()
        job.note(now(), "the runner cancels it")
        await self._api.call("/v1/queue/cancel", {"queue": job.plan.queue, "ids": [job.job_id]})

    async def _handle(self, worker: _Worker, work: Work) -> None:
        payload = (work.payload or "").encode("latin-1")
        digits = re.search(rb"\d+", payload)
        job = self.all.get(int(digits[0])) if digits else None
        require(job, Claim.VALUES, f"{worker} got the unknown payload {payload!r:.200}")
        assert job
        start = Start(str(worker), work.job, work.token, work.attempt or 0, work.last_error, payload, work.span.started)
        start.max_attempts, start.batch = work.max_attempts, work.batch
        job.starts.append(start)
        job.note(start.received, f"starts at {worker} as attempt {start.attempt}, with token {start.token}")
        self._steps += 1
        if job.plan.unique_key and job.plan.part_of and not self.first_batch_worker.done():
            self.first_batch_worker.set_result(worker.client)
        worker.running.append(job)
        worker.idle_ticks = 0
        judge_slots(worker.running, worker.slots, frees_hung=not self._settings.is_released)
        judge_start(job, is_strict=self._settings.is_strict)
        if job.plan.cancel_after is None:
            await self._run(job, start, work)
        else:
            await self._await_cancellation(job, work)
        self._steps += 1
        worker.running.remove(job)

    async def _await_cancellation(self, job: Job, work: Work) -> None:
        work.span.evicted = True
        # Without a response to its push, the job's ID is known only now.
        await self._app.until(f"the end of the push of {job}", lambda: job.pushed)
        if not job.is_accepted:
            await self._cancel(job, 0)
        await self._app.until(f"the signal to the handler of the cancelled {job}", lambda: work.signal, Claim.CANCELLATION)
        job.require(job.is_cancelled or not self._settings.is_strict, Claim.HOLDS, "was signalled before its cancellation")
        work.finish("stop")

    async def _run(self, job: Job, start: Start, work: Work) -> None:
        plan = job.plan
        if plan.fills_slot:
            await self._are_slots_full.wait()
        elif plan.seconds and start is job.starts[0]:
            await asyncio.sleep(plan.seconds)
            if not await work.is_safe():
                job.note(now(), f"check() fails at {start.worker}")
                job.require(not self._settings.is_strict, Claim.HOLDS, "has lost its claim")
        job.require(not (work.signal and self._settings.is_strict), Claim.HOLDS, "was signalled to stop")
        # A failed attempt has effects too, which must be dropped.
        effects: dict[str, object] = {"echo": plan.is_json, "message": plan.text}
        if plan.has_result:
            effects |= {"key": result_key(job), "value": plan.text}
        if plan.follow_up:
            effects |= {"queue": plan.follow_up.queue, "payload": plan.follow_up.payload.decode("latin-1")}
            if plan.follow_up.part_of:
                effects["part_of"] = plan.follow_up.part_of
        start.outcome = job.outcome_of(start)
        start.finished = work.finish(start.outcome, **effects).sent
        job.note(start.finished, f"its handler at {start.worker} ends with {start.outcome}")

    def _waiting(self) -> Iterator[Job]:
        """Yields the jobs that a worker could claim, but for their tenant's limit."""
        yield from (job for job in self.all.values() if job.link == Link.NOTHING and job.is_waiting)
        for burst in self._bursts:
            if burst.link in (Link.GROUP, Link.KEY):
                jobs = (self.all[plan.number] for plan in burst.jobs)
                first = next((job for job in jobs if job.is_waiting or not all(each.outcome for each in job.starts)), None)
                if first and first.is_waiting:
                    yield first

    def _waits(self) -> Iterator[tuple[int, int]]:
        """Yields the number of each claimable job, and the starts of that job and its tenant."""
        starts, running = Counter[tuple[str, str]](), Counter[tuple[str, str]]()
        for job in (job for job in self.all.values() if job.plan.tenant):
            tenant = job.plan.queue, job.plan.tenant
            starts[tenant] += len(job.starts)
            running[tenant] += not job.is_cancelled and not all(each.outcome for each in job.starts)
        for job in self._waiting():
            tenant = job.plan.queue, job.plan.tenant
            if running[tenant] < TENANT_CONCURRENCY:
                yield job.plan.number, len(job.starts) + starts[tenant]

    async def _watch_slots(self) -> None:
        # The ticks of each wait. A tenant's start begins a new wait, because the tenant may have
        # reached its limit between two ticks.
        ticks: dict[tuple[int, int], int] = {}
        while True:
            await self._app.tick()
            ticks = {wait: ticks.get(wait, 0) + 1 for wait in self._waits()}
            starved = [self.all[number] for (number, _), count in ticks.items() if count >= IDLE_TICKS]
            for worker in self._open_workers():
                worker.idle_ticks = worker.idle_ticks + 1 if len(worker.running) < worker.slots else 0
                for job in starved:
                    is_idle = worker.idle_ticks >= IDLE_TICKS and job.plan.queue in worker.queues
                    claim = Claim.OUTCOME if job.starts else Claim.SLOTS
                    job.require(
                        not is_idle, claim, f"waits, while {worker} uses only {len(worker.running)} of {worker.slots} slots"
                    )

    def _open_workers(self) -> list[_Worker]:
        """Omits the workers of the pipeline, whose slots are idle while the server withholds claims."""
        return [worker for worker in self._workers if not worker.client.is_closing and worker.queues[0] in QUEUES]

    async def drain(self) -> None:
        """Waits until every job has ended, or is blocked by a dead part."""
        steps, deadline = -1, 0.0
        while True:
            if steps != self._steps:
                steps, deadline = self._steps, now() + PATIENCE
            is_quiet = all(task.done() for task in self._producers)
            is_quiet = is_quiet and not any(worker.running for worker in self._workers if not worker.client.is_killed)
            left = [stats for queue in _ALL_QUEUES for _ in range(2) if (stats := await self._unless_drained(queue))]
            if is_quiet and not left and steps == self._steps:
                return
            evidence = [event for job in list(self._waiting())[:3] for event in job.events]
            require(now() < deadline, Claim.NOT_LOST, f"no job has moved for {PATIENCE:.0f} s; the queues have {left}", evidence)
            await asyncio.sleep(TICK)

    async def _unless_drained(self, queue: str) -> Json | None:
        """Returns the statistics of a queue that has a job that must still run."""
        stats = await self._api.call("/v1/queue/stats", {"queue": queue})
        if stats.keys() & {"free", "taken", "delayed"}:
            return stats
        blocked = [info["job"] for info in await self._list(queue, "BLOCKED")] if "behind" in stats else []
        strict_sets = {job.plan.after for job in self.all.values() if not job.plan.allows_dead_parts}
        stuck = sum(job.get("after") in strict_sets and "dead" in job.get("batch", {}) for job in blocked)
        return stats if int(stats.get("behind", 0)) > stuck else None

    async def _list(self, queue: str, state: str) -> list[Json]:
        infos: list[Json] = []
        page: Json = {"next": ""}
        while "next" in page:
            page = await self._api.call("/v1/queue/jobs", {"queue": queue, "state": state, "after": page["next"]})
            infos += page.get("jobs", [])
        return infos

    async def fill_slots(self) -> None:
        """Requires every worker to still have all of its slots."""
        workers = self._open_workers()
        # Enough for each queue even if all workers of several queues choose it.
        queues = [queue for worker in workers for queue in worker.queues for _ in range(worker.slots)]
        await self.push_simple(self._app.open_clients[0], queues, fills_slot=True)
        await self._app.until("all slots to be busy", lambda: all(len(each.running) == each.slots for each in workers), Claim.SLOTS)
        self._are_slots_full.set()
        await self.drain()

    async def push_simple(self, client: Client, queues: Sequence[str], *, fills_slot: bool = False) -> None:
        """Pushes a job that succeeds to each of `queues`."""
        plans = [self._add(Job(self._generator.simple(queue, fills_slot=fills_slot))).plan for queue in queues]
        await self._push_burst(client, Burst(0, Link.NOTHING, "", plans))

    async def push_shrinking(self, client: Client) -> list[Job]:
        """Pushes a paused backlog that can drain a full store. Returns the last job of each chain."""
        await self._api.call("/v1/queue/pause", {"queue": PIPELINE[0]})
        burst = self._generator.shrinking_burst()
        roots = [self._add(Job(plan)) for plan in burst.jobs]
        await self._push_burst(client, burst)
        return [job for job in self.all.values() if job.root in roots and job.root.is_accepted and not job.plan.follow_up]

    async def judge(self) -> None:
        stored: dict[tuple[str, str], Json] = {}
        for queue in _ALL_QUEUES:
            for state in ("COMPLETED", "DEAD", "BLOCKED"):
                stored |= {(queue, info["job"]["id"]): info for info in await self._list(queue, state)}
        for job in self.all.values():
            # A deduplicated push has the ID of another job.
            if job.starts or job.is_accepted:
                job.stored = stored.get((job.plan.queue, job.job_id))
        for job in self.all.values():
            judge_end(job, is_strict=self._settings.is_strict)
        judge_relations(list(self.all.values()), is_strict=self._settings.is_strict)
        if not self._settings.is_released:
            for job in self.all.values():
                judge_current_features(job)
        for burst in self._bursts:
            if burst.link != Link.NOTHING:
                judge_order([self.all[plan.number] for plan in burst.jobs], is_strict=self._settings.is_strict)
