"""Scenarios 25 to 28: shard groups."""

import asyncio
import signal
from collections.abc import Iterable, Sequence
from itertools import cycle, islice

from ..case import case
from ..driver import Command, Driver, Work
from ..fleet import Fleet, running, worker_id
from ..history import short_notice
from ..trial import Trial
from ..waiting import PATIENCE, expect, now
from .loss import VIGIL

#: A drain timeout or rejoin delay that no case reaches.
NEVER_MS = 600_000
DRAIN_TIMEOUT = 3
#: The examples of docs/internals/key-layout.md: key, count and shard.
DOCUMENTED_HASHES = (("", 64, "17"), ("orders/42", 64, "50"), ("Zürich", 1, "0"), ("Zürich", 20_000, "1028"), ("", 20_000, "14284"))
KEYS = ("orders/42", "Zürich", "注文", "🔒", 'a "b"\\c', "x" * 300, *(f"key-{number}" for number in range(6)))


@case(25, quick=True, seconds=10)
async def mixed_group(t: Trial) -> None:
    """All SDKs share one group: it is balanced, handoffs never overlap, only the shards that must move do, and keys map alike."""
    t.spans = t.group.spans
    t.group.drivers.append(await t.driver())
    await t.together("share a shard group", lambda: _share_group(t, t.group.drivers))


async def _share_group(t: Trial, drivers: Sequence[Driver]) -> None:
    # A prime count leaves a remainder with any number of workers.
    fleet = Fleet(t, f"shards.{t.group.name}", count=23)
    # If few drivers are selected, one runs several workers.
    first, *others = islice(cycle(drivers), max(len(drivers), 3))
    fleet.join(first, f"0-{first.name}")
    handlers = await fleet.settle()
    await fleet.configure(drain_timeout_ms=NEVER_MS)

    for number, driver in enumerate(others, start=1):
        newcomer = fleet.join(driver, f"{number}-{driver.name}")
        before, handlers = handlers, await fleet.settle()
        await _expect_moved(before, handlers, running(newcomer), f"when {driver.name} joined")
        minimum = fleet.count // len(fleet.members)
        expect(len(newcomer.works) == minimum, f"{driver.name} got {len(newcomer.works)} shards, but {minimum} would be balanced")

    await asyncio.gather(*(_expect_routing(t, fleet, driver, handlers) for driver in drivers))

    for leaver in fleet.members[:-1]:
        shards = running(leaver)
        await fleet.stop(leaver)
        before, handlers = handlers, await fleet.settle()
        await _expect_moved(before, handlers, shards, f"when {leaver.driver.name} left")
    await fleet.stop(fleet.members[0])
    # The server refuses this while the group has a worker or an owner.
    await t.api.call("/v1/shards/delete", {"group": fleet.group})


async def _expect_moved(before: dict[str, Work], after: dict[str, Work], expected: Iterable[str], when: str) -> None:
    """Expects that exactly these shards have a new handler, and that the others never paused."""
    moved = {shard for shard in before if after[shard] is not before[shard]}
    expect(moved == set(expected), f"the shards {sorted(moved)} moved {when}, expected {sorted(expected)}")
    await asyncio.gather(*(work.expect_safe(when) for shard, work in after.items() if shard not in moved))


async def _expect_routing(t: Trial, fleet: Fleet, driver: Driver, handlers: dict[str, Work]) -> None:
    """Expects that a driver's hash agrees with the manual and the server, and that it finds the running owner of each key."""

    async def expect_hash(key: str, count: int, shard: str) -> None:
        found = (await driver.send("shard_of", key=key, count=count).ends_with(None)).fields.get("shard")
        expect(found == shard, f"{driver.name} maps key {key!r} to shard {found!r} of {count}, expected {shard!r}")

    for example in DOCUMENTED_HASHES:
        await expect_hash(*example)
    for key in KEYS:
        work = handlers[(await t.api.call("/v1/shards/owner", {"group": fleet.group, "key": key}))["shard"]]
        await expect_hash(key, fleet.count, work.shard)
        owner = {"shard": work.shard, "worker": worker_id(work), "address": f"{worker_id(work)}:80", "token": str(work.token)}
        found = (await driver.send("owner_of", group=fleet.group, key=key).ends_with(None)).fields
        expect(owner.items() <= found.items(), f"{driver.name} found the owner {found} for key {key!r}, expected {owner}")


async def _pair(t: Trial, first: Driver, second: Driver, *, count: int = 2, **config: int) -> tuple[Fleet, Command, Command]:
    """Returns a settled group of the workers "a" and "b"."""
    fleet = Fleet(t, t.name("shards"), count)
    await fleet.configure(drain_timeout_ms=NEVER_MS, **config)
    a = fleet.join(first, "a")
    await fleet.settle()
    b = fleet.join(second, "b")
    await fleet.settle()
    return fleet, a, b


async def _next_handler(worker: Command, old: Work) -> Work:
    """Waits until `worker` runs the shard of `old` under a later ownership."""

    def later() -> list[Work]:
        return [work for work in worker.works if work.shard == old.shard and work.token > old.token]

    await worker.wait(f"a new handler for shard {old.shard}", later)
    return later()[0]


async def _outlive(t: Trial, work: Work, heir: Command) -> None:
    """Keeps checking a handler, and expects the checks to fail a tenth of the TTL before `heir` starts on the shard."""
    count, give_up = len(heir.works), now() + PATIENCE
    await work.check_until(lambda: len(heir.works) > count or now() > give_up)
    successor = await _next_handler(heir, work)
    await work.is_safe()
    problem = short_notice(work.span, successor.span, t.ttl / 10)
    expect(not problem, str(problem))


async def _expect_fenced(fleet: Fleet, work: Work) -> None:
    await work.expect_lost("after the shard had moved")
    await work.command.wait("the loss signal", lambda: work.lost)
    await fleet.checkpoint(work).ends_with("Lost")


@case(26, seconds=15)
async def worker_cut_off(t: Trial) -> None:
    """A worker that is cut off loses its shards before they move, joins again, and never runs two handlers for one shard."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    fleet, a, b = await _pair(t, driver, await t.driver())
    (old,), (other,) = running(a).values(), running(b).values()
    await old.expect_safe("before the fault")
    t.log("cutting the worker off")
    proxy.cut_off()
    await _outlive(t, old, b)
    await _expect_fenced(fleet, old)
    await other.expect_safe("after the takeover")

    await fleet.stop(b)
    t.log("reconnecting the worker")
    proxy.reset()
    await _next_handler(a, other)
    if old.ended:
        t.notes.append("the library ends the work itself, by dropping its future")
    else:
        await asyncio.sleep(VIGIL)
        expect(running(a)[old.shard] is old, f"a second handler for shard {old.shard} started while the first was running")
        old.finish("stop")
    await fleet.settle()


@case(26, seconds=25)
async def worker_crashes(t: Trial) -> None:
    """The shards of a suspended or killed worker move within TTL + 2 s, and a worker that resumes finds them lost."""
    suspended, killed = await asyncio.gather(t.driver(ttl=t.ttl), t.driver(ttl=t.ttl))
    fleet, a, b = await _pair(t, suspended, killed)
    (old,) = running(a).values()
    t.log("suspending worker a")
    suspended.process.signal(signal.SIGSTOP)
    began = now()
    t.within(t.ttl + 2, (await _next_handler(b, old)).span.started - began, "the takeover")
    # The command is waiting when the process resumes, so it races with the SDK's timers.
    check = old.send("check")
    suspended.process.signal(signal.SIGCONT)
    expect(not await old.verdict(check), f"check() of {old.span} succeeded after the pause")
    await _expect_fenced(fleet, old)
    if not old.ended:
        old.finish("stop")

    before = await fleet.settle()
    (old,) = running(b).values()
    t.log("killing worker b")
    killed.process.signal(signal.SIGKILL)
    began = now()
    fleet.members.remove(b)
    t.within(t.ttl + 2, (await _next_handler(a, old)).span.started - began, "the takeover")
    await _expect_moved(before, await fleet.settle(), [old.shard], "after the crash")


@case(27, seconds=15)
async def handoff_ignored(t: Trial) -> None:
    """A handler that ignores a handoff keeps its shard for the drain timeout, and then loses only that shard, before it moves."""
    stubborn, patient = await asyncio.gather(t.driver(ttl=t.ttl), t.driver())
    fleet = Fleet(t, t.name("shards"), count=2)
    await fleet.configure(drain_timeout_ms=DRAIN_TIMEOUT * 1000)
    a = fleet.join(stubborn, "a")
    before = await fleet.settle()
    b = fleet.join(patient, "b")
    await a.wait("a handoff request", lambda: any(work.signal for work in a.works))
    work = next(work for work in a.works if work.signal)
    # A slow machine may already have reached the drain timeout, but the shard was owned when the handler started.
    work.span.confirm(work.span.requested)
    await _outlive(t, work, b)
    await _expect_fenced(fleet, work)
    assert work.lost
    kept = work.lost.received - b.sent
    expect(kept > 0.95 * DRAIN_TIMEOUT, f"the shard was lost {kept:.3f} s into a drain timeout of {DRAIN_TIMEOUT} s")
    t.within(DRAIN_TIMEOUT + t.ttl + 2, b.works[0].span.started - b.sent, "the takeover")

    # The late release must not end the successor's ownership.
    if not work.ended:
        work.finish()
    await asyncio.sleep(VIGIL)
    await _expect_moved(before, await fleet.settle(), [work.shard], "after the drain timeout")
    await b.works[0].expect_safe("after the old handler had returned")


@case(28, seconds=20)
async def worker_returns(t: Trial) -> None:
    """A worker that stops or crashes, and returns with its ID within the rejoin delay, gets the same shards; no others move."""
    first, second, steady = await asyncio.gather(t.driver(), t.driver(ttl=t.ttl), t.driver())
    fleet, a, b = await _pair(t, first, steady, count=6, rejoin_delay_ms=NEVER_MS)
    handlers, shards, granted = await fleet.settle(), running(a), len(b.works)

    async def come_back(driver: Driver, when: str) -> Command:
        nonlocal handlers
        await asyncio.sleep(VIGIL)
        worker = fleet.join(driver, "a")
        before, handlers = handlers, await fleet.settle()
        await _expect_moved(before, handlers, shards, when)
        expect(len(b.works) == granted, f"the other worker was given a shard {when}")
        return worker

    await fleet.stop(a)
    a = await come_back(second, "after a graceful stop")

    t.log("killing worker a")
    second.process.signal(signal.SIGKILL)
    fleet.members.remove(a)
    await fleet.until_unowned(len(shards))
    await come_back(first, "after a crash")


@case(28)
async def worker_replaced(t: Trial) -> None:
    """A worker whose ID another process joins with hands its shards to that process, and ends with Lost."""
    old, new = await asyncio.gather(t.driver(), t.driver())
    # Worker b shares the session of the worker that is replaced, and must not be affected.
    fleet, a, _ = await _pair(t, old, old, count=4)
    before, shards = await fleet.settle(), running(a)
    fleet.members.remove(a)
    fleet.join(new, "a")
    await asyncio.gather(*map(fleet.hand_off, shards.values()))
    await a.ends_with("Lost")
    await _expect_moved(before, await fleet.settle(), shards, "after the replacement")
