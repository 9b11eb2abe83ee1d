"""The tools of a scenario: one `Trial` per case and driver, in one `Group` per case."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .api import Json
from .cluster import MEMBERS, Cluster
from .driver import Driver, Work
from .history import Span, violations
from .languages import Language
from .proxy import Proxy
from .rival import Rival, resource
from .system import Process
from .waiting import PATIENCE, Failure, expect, now, until

#: The session TTL of cases that do not wait for an expiry. A hold that was left behind outlasts the runner's patience, so an
#: expiry cannot hide it.
LONG_TTL = 3 * int(PATIENCE)
_LOG_LINE_MAX = 1000


class Cpus:
    """Limits concurrent driver start-ups, which would otherwise starve the cluster and distort timings."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._free = asyncio.Semaphore(count)
        self._turnstile = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def reserve(self, *, every: bool = False) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as permits:
            async with self._turnstile:
                for _ in range(self._count if every else 1):
                    await permits.enter_async_context(self._free)
            yield


class Rendezvous:
    """A barrier for the trials of a case that are still running. The last one to arrive performs an action for all."""

    def __init__(self, parties: int) -> None:
        self._parties = parties
        self._waiting = 0
        self._everyone = asyncio.Event()
        self._action: asyncio.Future[None] | None = None

    async def meet(self, action: Callable[[], Awaitable[None]]) -> None:
        async def perform(everyone: asyncio.Event) -> None:
            await everyone.wait()
            await action()

        shared = self._action = self._action or asyncio.ensure_future(perform(self._everyone))
        self._waiting += 1
        self._open_if_complete()
        await shared

    def leave(self) -> None:
        self._parties -= 1
        self._open_if_complete()

    def _open_if_complete(self) -> None:
        if self._waiting == self._parties:
            self._everyone.set()
            self._waiting, self._everyone, self._action = 0, asyncio.Event(), None


@dataclass
class Group:
    """The state that the trials of one case share."""

    name: str
    cluster: Cluster
    cpus: Cpus
    #: Whether time limits are enforced.
    timed: bool
    rendezvous: Rendezvous
    #: Lets the trials take turns.
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    #: Evidence about resources that all trials use.
    spans: list[Span] = field(default_factory=list)
    #: The drivers that the trials contribute to a case that one of them conducts for all.
    drivers: list[Driver] = field(default_factory=list)


class Trial:
    """One case for one driver. It cleans up everything that it starts."""

    def __init__(self, group: Group, language: Language, directory: Path) -> None:
        directory.mkdir(parents=True)
        self.group = group
        self.language = language
        self.directory = directory
        self.cluster = group.cluster
        self.api = group.cluster.api
        #: The session TTL, in seconds, of cases that wait for an expiry. A loaded machine needs more time to renew.
        self.ttl = 10 if group.timed else 20
        self.spans: list[Span] = []
        self.notes: list[str] = []
        self.timeline: list[str] = []
        self.cleanup = contextlib.ExitStack()
        self._began = now()
        self._drivers = 0
        self._tasks: list[asyncio.Task[None]] = []

    def log(self, text: str) -> None:
        self.timeline.append(f"{self.elapsed(now()):8.3f} {text[:_LOG_LINE_MAX]}")

    def elapsed(self, time: float) -> float:
        """Converts a reading of the clock to the seconds of the timeline."""
        return time - self._began

    def name(self, kind: str, suffix: str = "a") -> str:
        """Returns the name of a lock, election, queue or shard group that belongs to this trial."""
        return f"{kind}.{self.group.name}.{self.language.name}.{suffix}"

    def background(self, coroutine: Coroutine[None, None, None]) -> asyncio.Task[None]:
        self._tasks.append(asyncio.create_task(coroutine))
        return self._tasks[-1]

    def problems(self) -> list[str]:
        """Returns the verdict of the judges, and the errors of background tasks."""
        errors = [task.exception() for task in self._tasks if task.done() and not task.cancelled()]
        return violations(self.spans) + [str(error) for error in errors if error]

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        self.cleanup.close()
        (self.directory / "timeline.log").write_text("\n".join(self.timeline) + "\n")

    async def spawn(
        self,
        *,
        ttl: int = LONG_TTL,
        via: Sequence[int] = (),
        env: Mapping[str, str] = {},
        wrapper: Sequence[str] = (),
        language: Language | None = None,
    ) -> Driver:
        """Starts a driver that connects to the ports `via`, or to all members, and has not used its client yet."""
        self._drivers += 1
        language = language or self.language
        name = f"{language.name}-{self._drivers}"
        settings = self.cluster.client_settings(via or self.cluster.ports, "BATON")
        # Most cases aim their faults at the first endpoint.
        settings["BATON_ENDPOINT_ORDER"] = "listed"
        settings |= {"BATON_TTL": f"{ttl}s", "BATON_COMMAND_TIMEOUT": f"{PATIENCE / 2:.0f}s", **env}
        process = Process([*wrapper, language.program, *language.arguments], self.directory / f"{name}.log", settings, piped=True)
        self.cleanup.callback(process.close)
        driver = Driver(name, process, await process.input(), self.spans, self.log)
        driver.has_grace = "BATON_SESSION_GRACE" in settings
        self.background(driver.read_events())
        await driver.ready()
        return driver

    async def driver(self, *, ttl: int = LONG_TTL, via: Sequence[int] = (), env: Mapping[str, str] = {}) -> Driver:
        """Like `spawn`, and then takes a lock once, so that the client has loaded its code, logged in and opened a session."""
        async with self.group.cpus.reserve():
            driver = await self.spawn(ttl=ttl, via=via, env=env)
            ready = await driver.ready()
            expect(not ready.error, f"creating the client failed with {ready}")
            await (await driver.hold(self.name("lock", driver.name))).leave()
        return driver

    def closed_port(self, *, member: int = 0, terminate_tls: bool = False) -> Proxy:
        """Returns a proxy to a member that refuses connections until it is told to listen."""
        proxy = Proxy(self.cluster.ports[member], self.cluster.certificates if terminate_tls else None)
        self.cleanup.callback(proxy.close)
        return proxy

    async def proxied(
        self, *, ttl: int = LONG_TTL, env: Mapping[str, str] = {}, terminate_tls: bool = False
    ) -> tuple[Driver, Proxy]:
        """Returns a driver whose only endpoint is a proxy."""
        # Spreads the trials over the members, and so over leader and followers.
        member = sum(self.name("lock").encode()) % len(MEMBERS)
        proxy = self.closed_port(member=member, terminate_tls=terminate_tls)
        await proxy.listen()
        return await self.driver(ttl=ttl, via=[proxy.port], env=env), proxy

    async def rival(self, name: str) -> Rival:
        """Returns a rival that holds `name` or waits for it."""
        rival = Rival(self.api, name, self.spans, self.log)
        await rival.join()
        self.background(rival.follow())
        return rival

    async def expect_free(self, name: str, member: int, when: str) -> None:
        rival = Rival(self.api, name, self.spans, self.log)
        expect(await rival.join(try_at=member), f"a try at member {member} found {name} busy {when}")
        await rival.release()

    async def places(self, name: str) -> list[Json]:
        """Returns the holder and the waiters."""
        return list((await self.api.call("/v1/line", resource(name))).get("places", []))

    async def tokens(self, name: str) -> list[int]:
        return [int(place["fencing_token"]) for place in await self.places(name)]

    async def expect_tokens(self, name: str, expected: list[int], when: str) -> None:
        found = await self.tokens(name)
        expect(found == expected, f"the wait queue of {name} has the tokens {found} {when}, expected {expected}")

    async def queued(self, name: str, count: int) -> list[int]:
        """Waits until the wait queue has `count` entries, including the holder, and returns their tokens."""
        tokens: list[int] = []

        async def condition() -> bool:
            tokens[:] = await self.tokens(name)
            return len(tokens) == count

        try:
            await until(f"the wait queue of {name} to have {count} entries", condition)
        except Failure as failure:
            raise Failure(f"{failure}; it has the tokens {tokens}") from None
        return tokens

    async def end_of(self, span: Span) -> str:
        """Returns how a hold has ended according to the hold history, which must be enabled, or "" if it records no end."""
        holds = (await self.api.call("/v1/history", {"lock": span.resource, "newest_first": True})).get("holds", [])
        return next((hold.get("end", "") for hold in holds if int(hold["fencing_token"]) == span.token), "")

    async def evict(self, work: Work) -> None:
        """Force-releases a hold, as an operator would."""
        self.log(f"force-releasing {work.span}")
        work.span.evicted = True
        await self.api.call("/v1/release", {**resource(work.span.resource), "fencing_token": work.token})

    async def keep_alive(self, session: str) -> None:
        """Renews a session until it is cancelled, so that only the SDK can end the session's holds."""
        while True:
            await self.api.call("/v3/lease/keepalive", {"ID": session})
            await asyncio.sleep(1)

    async def jobs(self, queue: str) -> dict[str, int]:
        """Returns the non-zero numbers of jobs by state: free, taken, delayed, behind and dead."""
        stats = await self.api.call("/v1/queue/stats", {"queue": queue})
        return {state: int(count) for state, count in stats.items() if state != "waiting"}

    async def jobs_become(self, queue: str, **expected: int) -> None:
        async def condition() -> bool:
            return await self.jobs(queue) == expected

        try:
            await until(f"{queue} to have the jobs {expected}", condition)
        except Failure as failure:
            raise Failure(f"{failure}; it has {await self.jobs(queue)}") from None

    async def together(self, what: str, action: Callable[[], Awaitable[None]]) -> None:
        """Waits for the trials of the other drivers, and has one of them perform `action`."""
        self.log(f"ready to {what}")
        await self.group.rendezvous.meet(action)
        self.log(f"done: {what}")

    def measuring(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Keeps drivers from starting while a short time is measured."""
        return self.group.cpus.reserve(every=self.group.timed)

    def within(self, limit: float, elapsed: float, what: str) -> None:
        """Enforces a time limit, unless the run is untimed."""
        self.log(f"{what} took {elapsed:.3f} s")
        expect(elapsed <= limit or not self.group.timed, f"too slow: {what} took {elapsed:.2f} s, and the limit is {limit:.2f} s")
