"""The state of a run: its clients, their tasks, and the first violation."""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field

from ..driver import Command, Driver, Work
from ..languages import Language
from ..proxy import Proxy
from ..trial import Trial
from ..waiting import PATIENCE, now
from .claims import Claim, require
from .delays import SLACK, Delays
from .settings import Settings

#: Seconds between two looks at something that no event announces.
TICK = 0.25
#: A slot or a shard is idle after this many calls of `App.tick`. On a fast machine, they end before a long poll does, whose end
#: would hide a lost wake-up.
IDLE_TICKS = 24
#: The consecutive calls of a recovery (a release, a close, an open, an acquire and a watch), with one retry each.
_ROUND_TRIPS = 10


@dataclass(eq=False)
class Client:
    """One driver process. Another one of the same language replaces it when it is closed or killed."""

    language: Language
    driver: Driver
    #: Whether signalled work waits for the verdict, instead of stopping.
    resumes: bool = False
    #: Its paths to the members, in a run with partitions or behind a buffering proxy.
    proxies: list[Proxy] = field(default_factory=list)
    #: Its grace period, in seconds.
    grace: float = 0
    #: The start of the outage or partition that it is in.
    cut_off_since: float | None = None
    delays: Delays = field(default_factory=Delays)
    is_closing: bool = False
    #: Whether its `close` has returned.
    is_closed: bool = False
    is_killed: bool = False
    #: The commands that run until the client is closed.
    loops: list[Command] = field(default_factory=list)
    tasks: set[asyncio.Task[None]] = field(default_factory=set)


class App:
    def __init__(self, trial: Trial, settings: Settings) -> None:
        self.trial = trial
        self.settings = settings
        self.clients: list[Client] = []
        #: Ends with the first exception of any task.
        self.failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        #: Whether the busy phase has ended, so that no new work begins.
        self.is_draining = False
        #: The delays of the runner's own writes.
        self.write_delays = Delays()
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def open_clients(self) -> list[Client]:
        return [client for client in self.clients if not client.is_closing]

    def spawn(self, coroutine: Coroutine[None, None, None], client: Client | None = None) -> asyncio.Task[None]:
        """Starts a task. That of a client is cancelled if the client is killed."""
        task = asyncio.create_task(coroutine)
        for tasks in (self._tasks, *([client.tasks] if client else [])):
            tasks.add(task)
            task.add_done_callback(tasks.discard)
        task.add_done_callback(self._reap)
        return task

    def _reap(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) and not self.failure.done():
            self.failure.set_exception(error)

    async def run(self, coroutine: Coroutine[None, None, None]) -> None:
        """Runs the main task, and then cancels all others. Raises the first exception of any task."""
        try:
            await asyncio.wait([self.spawn(coroutine), self.failure], return_when=asyncio.FIRST_COMPLETED)
            if self.failure.done():
                self.failure.result()
        finally:
            for task in self._tasks:
                task.cancel()

    async def supervise(self) -> None:
        while True:
            for client in self.open_clients:
                process = client.driver.process
                require(not process.has_exited(), Claim.PROGRESS, f"{client.driver.name} has exited; see {process.log}")
                for loop in client.loops:
                    claim = Claim.CAMPAIGN if loop.fields["op"] == "lead" else Claim.PROGRESS
                    require(not loop.result, claim, f"{loop} ended with {loop.result}")
            await asyncio.sleep(TICK)

    async def measure_writes(self) -> None:
        while True:
            await self.write_delays.sample(self.write)

    async def measure(self, client: Client) -> None:
        # Until its first grant, a driver is loading code.
        await self.until(f"the first work of {client.driver.name}", lambda: client.driver.works or client.is_closing)
        while not client.is_closing:
            await client.delays.sample(lambda: client.driver.send("shard_of", key="", count=1).done())

    async def until(self, what: str, condition: Callable[[], object], claim: Claim = Claim.PROGRESS) -> None:
        deadline = now() + PATIENCE
        while not condition():
            require(now() < deadline, claim, f"waited {PATIENCE:.0f} s for {what}")
            await asyncio.sleep(TICK / 5)

    async def tick(self) -> None:
        """Waits for a unit of time that a slow machine stretches, because it includes a write to the cluster."""
        await asyncio.sleep(TICK)
        await self.write()

    async def write(self) -> None:
        await self.trial.api.call("/v3/kv/put", {"key": "dGljaw=="})

    def tolerance(self, since: float) -> float:
        """Returns the seconds by which the machine may have delayed work that involves the cluster and any client."""
        slowest = max(client.delays.longest(since) for client in self.open_clients)
        return SLACK + _ROUND_TRIPS * (slowest + self.write_delays.longest(since))

    def judge_result(self, client: Client, command: Command, *expected: str) -> None:
        """Requires a command to have succeeded, unless it has an `expected` error, a crash or a close excuses it."""
        assert command.result
        is_excused = not self.settings.is_strict or (client.is_closing and command.result.error in ("Closed", "Lost"))
        evidence = [(command.sent, f"{command} is sent: {command.fields!r:.200}"), (command.result.received, str(command.result))]
        is_expected = command.result.error in (None, *expected)
        require(is_expected or is_excused, Claim.HOLDS, f"{command} ended with {command.result}", evidence)

    async def confirm(self, work: Work) -> None:
        """Checks a hold, which gives the history its evidence of overlaps."""
        is_safe = await work.is_safe()
        evidence = [(work.span.started, f"{work.span} starts"), (now(), "check() has returned")]
        require(is_safe or not self.settings.is_strict, Claim.HOLDS, f"{work.span} has lost {work.span.resource}", evidence)
