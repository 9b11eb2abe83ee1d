"""Scenarios 5, 6, 10 and 14: failures that must not affect the application."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from .. import nginx
from ..case import case
from ..cluster import MEMBERS, USER, ClusterOptions
from ..driver import Command, Driver, Work
from ..rival import Rival
from ..system import free_port
from ..trial import Trial
from ..waiting import expect, now, until

#: nginx closes a connection on which the member has been silent for this many seconds.
NGINX_TIMEOUT = 60


@dataclass
class Positions:
    """A driver that holds one lock and waits for another, with a rival behind it in both wait queues."""

    t: Trial
    holder: Work
    waiter: Command
    blocker: Rival
    queues: dict[str, list[int]]

    @staticmethod
    async def take(t: Trial, driver: Driver) -> Positions:
        held, awaited = t.name("lock", "held"), t.name("lock", "awaited")
        holder = await driver.hold(held)
        blocker = await t.rival(awaited)
        waiter = driver.send("lock", name=awaited)
        await t.queued(awaited, 2)
        for name in (held, awaited):
            await t.rival(name)
        return Positions(t, holder, waiter, blocker, {name: await t.tokens(name) for name in (held, awaited)})

    async def expect_unchanged(self, when: str) -> None:
        await self.holder.expect_safe(when)
        expect(not self.waiter.result, f"the wait ended with {self.waiter.result} {when}")
        for name, tokens in self.queues.items():
            await self.t.expect_tokens(name, tokens, when)

    async def finish(self) -> None:
        """Expects that the waiter gets its grant and that both blocks end without an error."""
        await self.blocker.release()
        work = await self.waiter.started()
        token = self.queues[work.span.resource][1]
        expect(work.token == token, f"the waiter got token {work.token} instead of its original token {token}")
        await work.leave()
        await self.holder.leave()


async def _survive(t: Trial, fault: str, inflict: Callable[[int], Awaitable[None]]) -> None:
    # Whichever member leads, it still does when its turn comes.
    positions = await Positions.take(t, await t.driver(ttl=t.ttl))
    for member in MEMBERS:
        await t.together(f"{fault} member {member}", partial(inflict, member))
        await positions.expect_unchanged(f"after the {fault} of member {member}")
    await positions.finish()


async def _restart(t: Trial, how: str, downtime: float, member: int) -> None:
    await t.cluster.control(how, member)
    await asyncio.sleep(downtime)
    await t.cluster.control("restart", member)


@case(5, quick=True, seconds=8)
async def renewal_awaits_leader(t: Trial) -> None:
    """A renewal announces its hedge delay, and is retried on the same connection after OVERLOADED."""
    if t.language.grpc:
        t.notes.append("renews on a keepalive stream")
        return
    driver, proxy = await t.proxied(ttl=t.ttl, terminate_tls=True)
    proxy.refuses_first_renewals = True
    work = await driver.hold(t.name("lock"))

    async def has_retried() -> bool:
        return proxy.retry_timeout != ""

    await until("a retry on the connection of the refused renewal", has_retried)
    is_in_time = re.fullmatch(r"\d+m", proxy.retry_timeout) and int(proxy.retry_timeout[:-1]) < 1000 * t.ttl
    expect(is_in_time, f"the renewal announced {proxy.retry_timeout}, which is not a number of milliseconds below the TTL")
    await work.leave()


@case(5, seconds=15, cluster=ClusterOptions())
async def rolling_restart(t: Trial) -> None:
    """A rolling restart changes no token and no position, and causes no error."""
    await _survive(t, "restart", partial(_restart, t, "stop", 3))


@case(5, quick=True, seconds=20, cluster=ClusterOptions())
async def member_killed(t: Trial) -> None:
    """Killing any member changes no token and no position, and causes no error."""
    await _survive(t, "kill", partial(_restart, t, "kill", 5))


@case(5, seconds=40, cluster=ClusterOptions())
async def member_frozen(t: Trial) -> None:
    """Freezing any member for longer than the TTL changes no token and no position, and causes no error."""

    async def freeze(member: int) -> None:
        await t.cluster.control("pause", member)
        await asyncio.sleep(t.ttl + 1)
        await t.cluster.control("resume", member)

    await _survive(t, "freeze", freeze)


@case(6, seconds=12)
async def proxy_restarts(t: Trial) -> None:
    """A restart of the proxy affects neither a holder nor a waiter."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    positions = await Positions.take(t, driver)
    t.log("restarting the proxy")
    await proxy.restart(downtime=1)
    await asyncio.sleep(t.ttl)
    await positions.expect_unchanged("one TTL after the proxy's restart")
    await positions.finish()


@case(10, seconds=65)
async def default_nginx(t: Trial) -> None:
    """Through default nginx, a free lock is granted within 1 s, and holding and waiting outlast nginx's 60 s timeout."""
    port = free_port()
    process = nginx.spawn(t.directory, port, t.cluster, grpc=t.language.grpc)
    t.cleanup.callback(process.close)
    await nginx.listening(process, port)
    if t.language.grpc:
        t.notes.append("speaks gRPC, so nginx uses grpc_pass instead of proxy_pass")
    driver = await t.driver(ttl=t.ttl, via=[port])
    positions = await Positions.take(t, driver)
    await asyncio.sleep(NGINX_TIMEOUT + 3)
    await positions.expect_unchanged("after nginx's timeout")
    async with t.measuring():
        free = await driver.hold(t.name("lock", "free"))
        t.within(1, free.span.started - free.command.sent, "acquiring a free lock")
        released = now()
        await positions.finish()
        # A buffered stream would deliver the grant late.
        t.within(1, positions.waiter.works[0].span.started - released, "the grant to the waiter")


@case(10, quick=True)
async def stream_timeout(t: Trial) -> None:
    """A proxy that ends the session's stream, as Envoy does after 15 s, causes no failover and delays no grant."""
    if t.language.grpc:
        t.notes.append("speaks gRPC, which a proxy must be configured for")
        return
    first, second = (t.closed_port(terminate_tls=True) for _ in range(2))
    await asyncio.gather(first.listen(), second.listen())
    positions = await Positions.take(t, await t.driver(via=[first.port, second.port]))

    async def cut() -> int:
        return first.cut_streams() or second.cut_streams()

    # A loaded machine can cause a failover before the cut.
    has_failed_over = second.first_accepted is not None
    async with t.measuring():
        await until("the session's stream", cut)
        released = now()
        await positions.finish()
    t.within(1, positions.waiter.works[0].span.started - released, "the grant to the waiter")
    expect(has_failed_over or second.first_accepted is None or not t.group.timed, "the client has failed over")


@case(14, quick=True, cluster=ClusterOptions(token_ttl=3600))
async def refused_retry(t: Trial) -> None:
    """A push whose response is lost and whose retry is denied reports an unknown outcome."""
    queue = t.name("queue")
    driver, proxy = await t.proxied(terminate_tls=True)

    async def is_pushed() -> bool:
        if has_job := bool(await t.jobs(queue)):
            # Takes effect after the proxy's reset, and holds the retry back.
            asyncio.get_running_loop().call_soon(proxy.cut_off)
        return has_job

    async def has_swallowed() -> bool:
        return proxy.has_swallowed

    await t.together("push", partial(asyncio.sleep, 0))
    proxy.swallow_response(is_pushed)
    push = driver.send("push", queue=queue, payload="job")
    await until("the loss of the response", has_swallowed)
    await t.together("delete the user", partial(_delete_user, t))
    proxy.reset()
    await push.ends_with("OutcomeUnknown")


async def _delete_user(t: Trial) -> None:
    # Revoking the role is not enough: the retry would get the stored response.
    await t.api.call("/v3/auth/user/delete", {"name": USER})


@case(14, quick=True)
async def lost_responses(t: Trial) -> None:
    """An acquire, release, push or acknowledgement whose response is lost takes effect once, and causes no error."""
    name, queue = t.name("lock"), t.name("queue")
    driver, proxy = await t.proxied(terminate_tls=True)

    def swallowed(operation: str) -> None:
        expect(proxy.has_swallowed, f"the {operation} returned before it had taken effect")
        t.log(f"swallowed the response to the {operation}")

    first_tokens: list[int] = []

    async def is_acquired() -> bool:
        first_tokens.extend(await t.tokens(name))
        return bool(first_tokens)

    proxy.swallow_response(is_acquired)
    work = await driver.hold(name)
    swallowed("acquire")
    expect(work.token == first_tokens[0], f"the retry got token {work.token}, but the first attempt got {first_tokens[0]}")
    await t.expect_tokens(name, [work.token], "after the acquire was retried")

    async def is_released() -> bool:
        return work.token not in await t.tokens(name)

    rival = await t.rival(name)
    proxy.swallow_response(is_released)
    await work.leave()
    swallowed("release")
    await t.expect_tokens(name, [rival.token], "after the release was retried")

    proxy.swallow_response(lambda: t.jobs(queue))
    await driver.push(queue, "first")
    swallowed("push")
    jobs = await t.jobs(queue)
    expect(jobs == {"free": 1}, f"one push left the jobs {jobs}")

    async def is_acknowledged() -> bool:
        return not await t.jobs(queue)

    async def has_swallowed() -> bool:
        return proxy.has_swallowed

    worker = driver.send("work", queue=queue, concurrency=1, grace_ms=1000)
    job = await worker.started()
    proxy.swallow_response(is_acknowledged)
    job.finish()
    await until("the acknowledgement", has_swallowed)
    await driver.push(queue, "second")
    job = await worker.started(2)
    expect((job.payload, job.attempt) == ("second", 1), f"the next delivery was attempt {job.attempt} of job {job.payload!r}")
    job.finish()
    await t.jobs_become(queue)
    worker.cancel()
    await worker.ends_with(None, "Cancelled")
    lost = [str(event) for event in worker.events("error") if event.error == "Lost"]
    expect(not lost, f"the worker reported the retried acknowledgement as {lost}")
