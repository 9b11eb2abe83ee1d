"""Scenarios 1 to 4: locks on a healthy cluster."""

import asyncio
import shutil
import signal

from ..case import case
from ..cluster import MEMBERS
from ..driver import Command, Driver
from ..history import Span
from ..system import Process
from ..trial import Trial
from ..waiting import PATIENCE, expect, now

#: How long a holder works, so that a successor that does not wait has time to show itself.
WORK = 0.2


@case(1, quick=True)
async def mixed_contention(t: Trial) -> None:
    """All SDKs, batonctl and etcd's concurrency package take one lock in FIFO order, with growing tokens and no overlap."""
    name = f"lock.{t.group.name}"
    t.spans = t.group.spans
    driver = await t.driver()
    tools: list[asyncio.Task[None]] = []

    async def add_tools() -> None:
        expect(shutil.which("etcdctl"), "etcdctl is missing: install the package etcd-client")
        for program, prefix in ((str(t.cluster.binaries.batonctl), "BATONCTL"), ("etcdctl", "ETCDCTL")):
            ahead = len(await t.tokens(name))
            settings = t.cluster.client_settings(t.cluster.ports, prefix) | {f"{prefix}_DIAL_TIMEOUT": "30s"}
            requested = now()
            process = Process([program, "lock", "--ttl=60", name], t.directory / f"{prefix.lower()}.log", settings, piped=True)
            t.cleanup.callback(process.close)
            token = (await t.queued(name, ahead + 1))[-1]
            tools.append(t.background(_work_as_tool(t, process, Span(name, prefix.lower(), token, requested, requested))))

    async def join() -> tuple[Command, int]:
        async with t.group.turn:
            ahead = len(await t.tokens(name))
            return driver.send("lock", name=name), (await t.queued(name, ahead + 1))[-1]

    async def nothing() -> None:
        pass

    # Nobody finishes until all have joined. The second round has the tools in front of the SDKs.
    for tools_first in (False, True):
        gate = _Gate(t, name)
        await t.together("block the lock", gate.close)
        await t.together("queue the tools first", add_tools if tools_first else nothing)
        command, token = await join()
        await t.together("queue the tools last", nothing if tools_first else add_tools)
        await t.together("unblock the lock", gate.open)
        work = await command.started()
        expect(work.token == token, f"the work got token {work.token}, but its waiter had token {token}")
        await asyncio.sleep(WORK)
        await work.leave()
        await asyncio.gather(*tools)
    await t.together("judge the history", nothing)


class _Gate:
    """Blocks a lock that all trials share. Any trial can open it."""

    def __init__(self, t: Trial, name: str) -> None:
        self._t = t
        self._name = name

    async def close(self) -> None:
        await (await self._t.rival(self._name)).granted()

    async def open(self) -> None:
        token = (await self._t.tokens(self._name))[0]
        next(span for span in self._t.spans if span.token == token).confirm(now())
        await self._t.api.call("/v1/release", {"lock": self._name, "fencing_token": token})


async def _work_as_tool(t: Trial, process: Process, span: Span) -> None:
    """Without a command, both tools print their key once they hold the lock, and release it on SIGINT."""
    output = await process.output()
    expect(await asyncio.wait_for(output.readline(), 2 * PATIENCE), f"{span.holder} exited without the lock; see {process.log}")
    span.started = now()
    t.spans.append(span)
    await asyncio.sleep(WORK)
    span.confirm(now())
    process.signal(signal.SIGINT)
    await process.exited()


@case(2, quick=True)
async def threads_and_nesting(t: Trial) -> None:
    """Two threads or tasks of one client exclude each other, and nesting a lock is reentrant or an error, never a hang."""
    name = t.name("lock")
    driver = await t.driver()
    first = await driver.hold(name, nests=True)
    await first.send("nest", name=t.name("lock", "other")).ends_with(None)
    await first.send("nest", name=name).ends_with(None, "Deadlock")
    await driver.send("lock", name=name, **{"try": True}).ends_with("Busy")
    second = driver.send("lock", name=name)
    await asyncio.sleep(1)
    await first.expect_safe("after a nested block had ended")
    expect((await t.tokens(name))[:1] == [first.token], "the end of the nested block released the outer hold")
    await first.leave()
    await (await second.started()).leave()


@case(2, quick=True)
async def deadlock_across_processes(t: Trial) -> None:
    """If two clients nest two locks in opposite orders, the later waiter fails with Deadlock."""
    one, other = t.name("lock"), t.name("lock", "other")
    first = await (await t.driver()).hold(one, nests=True)
    second = await (await t.driver()).hold(other, nests=True)
    waiter = first.send("nest", name=other)
    await t.queued(other, 2)
    await second.send("nest", name=one).ends_with("Deadlock")
    await second.leave()
    await waiter.ends_with(None)
    await first.leave()


@case(2, seconds=3)
async def many_readers(t: Trial) -> None:
    """300 concurrent readers of a free lock all acquire it, although the round trips take time."""
    driver, proxy = await t.proxied()
    proxy.latency = 0.02
    async with t.group.turn, t.measuring():
        readers = [driver.send("lock", name=t.name("lock"), shared=True, timeout_ms=5000) for _ in range(300)]
        await driver.wait("the readers to start", lambda: all(reader.works or reader.result for reader in readers))
        for work in (work for reader in readers for work in reader.works):
            work.finish()
        for reader in readers:
            await reader.ends_with(None, *([] if t.group.timed else ["Unavailable"]))


@case(3, quick=True, seconds=5)
async def giving_up(t: Trial) -> None:
    """A try and a timeout fail with Busy. They and a cancellation leave nothing in the wait queue."""
    name = t.name("lock")
    driver = await t.driver()
    rival = await t.rival(name)
    await driver.send("lock", name=name, **{"try": True}).ends_with("Busy")
    await t.queued(name, 1)

    waiter = driver.send("lock", name=name, timeout_ms=5000)
    waited = (await waiter.ends_with("Busy")).received - waiter.sent
    expect(waited > 4.95, f"a timeout of 5 s ended the wait after {waited:.3f} s")
    await t.queued(name, 1)

    waiter = driver.send("lock", name=name, cancellable=True)
    await t.queued(name, 2)
    waiter.cancel()
    await waiter.ends_with("Cancelled")
    await t.queued(name, 1)
    await rival.release()
    await (await driver.hold(name, **{"try": True})).leave()


@case(3, quick=True, seconds=8)
async def giving_up_at_the_grant(t: Trial) -> None:
    """A timeout or cancellation leaves nothing behind, even if the request or the grant is in flight at that moment."""
    name = t.name("lock")
    driver, proxy = await t.proxied()
    for cancels in (True, False):
        rival = await t.rival(name)
        waiter = _waiter(driver, name, cancels=cancels, timeout_ms=3000)
        await _in_queue_or_done(t, waiter)
        t.log("holding back the grant")
        proxy.cut_off()
        await rival.release()
        if cancels:
            waiter.cancel()
        await asyncio.sleep(0.5 if cancels else waiter.sent + 3.5 - now())
        proxy.resume()
        await _settle(t, waiter)

        t.log("holding back the request")
        proxy.cut_off()
        waiter = _waiter(driver, name, cancels=cancels, timeout_ms=200)
        await asyncio.sleep(0.3)
        if cancels:
            waiter.cancel()
        await asyncio.sleep(0.3)
        proxy.resume()
        await _settle(t, waiter)

        for delay in (0.09, 0.097, 0.1, 0.103):
            rival = await t.rival(name)
            waiter = _waiter(driver, name, cancels=cancels, timeout_ms=100)
            if cancels:
                asyncio.get_running_loop().call_later(0.1, waiter.cancel)
            await asyncio.sleep(delay)
            await rival.release()
            await asyncio.sleep(0.02)
            await _settle(t, waiter)
    await (await driver.hold(name)).leave()


def _waiter(driver: Driver, name: str, *, cancels: bool, timeout_ms: int) -> Command:
    return driver.send("lock", name=name, cancellable=True) if cancels else driver.send("lock", name=name, timeout_ms=timeout_ms)


async def _in_queue_or_done(t: Trial, waiter: Command) -> None:
    while not waiter.result and len(await t.tokens(waiter.fields["name"])) < 2:
        expect(now() < waiter.sent + PATIENCE, f"{waiter} did not join the wait queue")
        await asyncio.sleep(0.02)


async def _settle(t: Trial, waiter: Command) -> None:
    """Lets a waiter end, whichever side won the race, and expects an empty wait queue."""
    await waiter.driver.wait(f"the grant or the end of {waiter}", lambda: waiter.works or waiter.result)
    if waiter.works and not waiter.result:
        waiter.works[0].finish()
    # A timeout may also be reported as the failure of the request that it interrupted.
    await waiter.ends_with(None, *(["Cancelled"] if "cancellable" in waiter.fields else ["Busy", "Unavailable", "OutcomeUnknown"]))
    await t.queued(waiter.fields["name"], 0)


@case(4, quick=True)
async def release(t: Trial) -> None:
    """After a release or an exception, a try at any member succeeds. A second release harms no successor."""
    name = t.name("lock")
    driver = await t.driver()
    for member in MEMBERS:
        await (await driver.hold(name)).leave()
        await t.expect_free(name, member, "after the block had been left")

    failing = await driver.hold(name)
    failing.finish("fail")
    await failing.command.ends_with("Failed")
    await t.expect_free(name, 0, "after an exception had left the block")

    first = await driver.send("acquire", name=name).started()
    await first.send("release").ends_with(None)
    await t.expect_free(name, 1, "after the release had returned")
    successor = await driver.hold(name)
    await first.send("release").done()
    await t.expect_tokens(name, [successor.token], "after a second release of the previous hold")
    await successor.leave()
