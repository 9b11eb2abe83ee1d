"""Scenarios 18, 23 and 24: the client as part of a process."""

import asyncio
import re
import signal
import socket

from ..case import case
from ..driver import Driver
from ..trial import Trial
from ..waiting import Failure, expect, now, until

HOLDS = 1000
CONCURRENT_ACQUIRES = 8
#: How many threads, tasks and connections the holds may add.
MAX_THREADS = 64
MAX_CONNECTIONS = 24


@case(18, seconds=20)
async def child_process(t: Trial) -> None:
    """A forked child neither releases its parent's hold nor keeps it alive."""
    if not t.language.forks:
        t.notes.append("cannot fork, so it started a child process instead")
    name = t.name("lock")
    driver = await t.driver(ttl=t.ttl)
    hold = await driver.send("acquire", name=name).started()
    rival = await t.rival(name)
    await hold.send("fork", linger=False).ends_with(None)
    # A child that had damaged the parent's connections would have stopped the renewals.
    await asyncio.sleep(t.ttl)
    await hold.expect_safe("after the child had exited")
    await t.expect_tokens(name, [hold.token, rival.token], "after the child had exited")

    await hold.send("fork", linger=True).ends_with(None)
    t.log("killing the parent, but not the child")
    driver.process.signal(signal.SIGKILL)
    killed = now()
    t.within(t.ttl + 2, (await rival.granted()).started - killed, "the takeover")


@case(23, quick=True)
async def label(t: Trial) -> None:
    """A holder appears with its host and PID."""
    driver = await t.driver()
    await driver.hold(t.name("lock"))
    found = (await t.places(t.name("lock")))[0].get("label", "")
    host, pid = socket.gethostname().partition(".")[0], driver.process.pid
    expect(host in found and re.search(rf"\b{pid}\b", found), f"the label {found!r} lacks the host {host} or the PID {pid}")


@case(23)
async def bad_options(t: Trial) -> None:
    """A misspelt option or a malformed setting is an error."""
    async with t.group.cpus.reserve():
        driver = await t.spawn(env={"BATON_TTL": "ten"})
    result = await driver.ready()
    if not result.error:
        result = await driver.send("lock", name=t.name("lock")).done()
    expect(result.error == "Invalid" and "ten" in result.message, f"BATON_TTL=ten led to {result}, expected Invalid with the value")
    if t.language.dynamic:
        result = await (await t.driver()).send("misspell").done()
        expect(result.error and "timout" in result.message, f"the option `timout` led to {result}, expected an error that names it")
    else:
        t.notes.append("the compiler rejects a misspelt option, so only a malformed setting was tested")


async def _tasks(driver: Driver) -> int:
    return int((await driver.send("stats").ends_with(None)).fields["tasks"])


@case(24)
async def thousand_holds(t: Trial) -> None:
    """1,000 holds need a bounded number of threads and connections, and close() leaves no thread or connection."""
    names = [t.name("lock", str(number)) for number in range(HOLDS)]
    pending = iter(names)

    async def acquire() -> None:
        for name in pending:
            await driver.send("acquire", name=name).ends_with(None)

    async with t.group.turn, t.group.cpus.reserve():
        # Nothing releases the holds, so close() would wait for a whole stop margin.
        driver = await t.spawn(env={} if t.language.awaits_work else {"BATON_CLOSE_TIMEOUT": "1s"})
        tasks, threads = await _tasks(driver), driver.process.threads()
        await asyncio.gather(*(acquire() for _ in range(CONCURRENT_ACQUIRES)))
        for what, count, limit in (
            ("tasks", await _tasks(driver) - tasks, MAX_THREADS),
            ("OS threads", driver.process.threads() - threads, MAX_THREADS),
            ("connections", driver.process.connections(), MAX_CONNECTIONS),
        ):
            t.log(f"{HOLDS} holds added {count} {what}")
            expect(count <= limit, f"{HOLDS} holds added {count} {what}; the limit is {limit}")
        await driver.send("close").ends_with(None)
    if t.language.awaits_work:
        # The driver has dropped the guards that nothing watches.
        for name in (names[0], names[-1]):
            await t.expect_tokens(name, [], "after close()")

    async def is_clean() -> bool:
        return await _tasks(driver) <= tasks and driver.process.connections() == 0

    closed = now()
    try:
        await until("the client's tasks and connections to end", is_clean)
    except Failure as failure:
        raise Failure(
            f"{failure}; {await _tasks(driver) - tasks} tasks and {driver.process.connections()} connections remain"
        ) from None
    # Otherwise an idle timeout could do the work of close().
    t.within(5, now() - closed, "ending the tasks and connections")
