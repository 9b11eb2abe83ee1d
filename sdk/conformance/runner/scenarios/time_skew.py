"""Scenario 17: clocks that drift or step."""

import asyncio
from functools import partial

from ..case import case
from ..clocks import WallClock
from ..cluster import ClusterOptions
from ..trial import Trial
from ..waiting import expect, now
from .loss import outlive

#: Long enough for a client that accumulates drift to exceed its safety margin, or to lose the lock.
LONG_HOLD = 60


async def _long_hold(t: Trial, client_rate: float) -> None:
    """libfaketime cannot reach Go's clock, so the members' clocks run at the inverse of the client's rate instead."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    stopwatch = await t.api.call("/v3/lease/grant", {"TTL": 1000})
    began = now()
    await asyncio.sleep(LONG_HOLD)
    await work.expect_safe(f"after {LONG_HOLD} s")

    if t.group.timed:
        left = int((await t.api.call("/v3/lease/timetolive", {"ID": stopwatch["ID"]}))["TTL"])
        expected = (now() - began) / client_rate
        expect(abs(1000 - left - expected) < 2, f"the skew had no effect: the leader counted {1000 - left} s, not {expected:.1f} s")

    t.log("cutting the holder off")
    proxy.cut_off()
    # A slow clock uses up part of the margin, so only the absence of an overlap is required.
    await outlive(t, work, rival, notice=0)


@case(17, seconds=70, cluster=ClusterOptions(clock_rate=1 / 1.1))
async def fast_clock(t: Trial) -> None:
    """A client whose clock is 10% fast keeps a long hold, and gives it up in time when it is cut off."""
    await _long_hold(t, 1.1)


@case(17, seconds=70, cluster=ClusterOptions(clock_rate=1 / 0.95))
async def slow_clock(t: Trial) -> None:
    """A client whose clock is 5% slow keeps a long hold, and gives it up in time when it is cut off."""
    await _long_hold(t, 0.95)


@case(17, seconds=20, cluster=ClusterOptions(steppable_clock=True))
async def wall_clock_steps(t: Trial) -> None:
    """A step of the wall clock forwards does not end a hold, and a step backwards does not prolong it."""
    clock = t.cluster.wall_clock
    if not t.language.libc_clock:
        t.notes.append("libfaketime cannot reach this runtime's clock, so only the members' wall clocks were stepped")
    driver, proxy = await t.proxied(ttl=t.ttl, env=clock.environment())
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))

    async def step(offset: int) -> None:
        clock.set_offset(offset)
        await asyncio.sleep(2 * WallClock.DELAY)

    await t.together("step the clock an hour forwards", partial(step, 3600))
    await work.expect_safe("after the step forwards")
    await asyncio.sleep(t.ttl / 2)
    await work.expect_safe("after the step forwards")
    await t.together("cut the holders off", partial(asyncio.sleep, 0))
    proxy.cut_off()
    await t.together("step the clock an hour backwards", partial(step, 0))
    await outlive(t, work, rival, notice=t.ttl / 10)
    await work.signalled()
