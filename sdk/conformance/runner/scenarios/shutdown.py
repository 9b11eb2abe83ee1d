"""Scenario 29: closing a client under running work."""

import asyncio

from ..case import case
from ..cluster import DATA_PREFIX
from ..trial import LONG_TTL, Trial
from ..waiting import expect
from .loss import VIGIL

_PATIENT = {"BATON_CLOSE_TIMEOUT": f"{LONG_TTL}s"}


@case(29, quick=True, seconds=2)
async def close_waits(t: Trial) -> None:
    """close() fails waiters, serves a running block until it ends, and then releases the bare holds."""
    name, bare = t.name("lock"), t.name("lock", "bare")
    driver = await t.driver(env=_PATIENT)
    await driver.send("acquire", name=bare).ends_with(None)
    work = await driver.hold(name, nests=True)
    waiter = driver.send("lock", name=name)
    await t.queued(name, 2)
    rival = await t.rival(name)
    closing = driver.send("close")
    await asyncio.sleep(VIGIL)
    expect(not rival.span, "close() released the lock under a running block")
    await waiter.ends_with("Closed")
    await work.expect_safe("during close()")
    await work.send("put", key=DATA_PREFIX + t.name("key"), value="closing").ends_with(None)
    await work.send("nest", name=t.name("lock", "inner")).ends_with(None)
    expect(not closing.result, "close() returned while a block was running")
    await work.leave()
    await closing.ends_with(None)
    await rival.granted()
    await t.expect_tokens(bare, [], "after close()")


@case(29, seconds=25)
async def close_times_out(t: Trial) -> None:
    """close() renews until its timeout. It then signals the loss, releases the bare holds, and lets the block's lock expire."""
    name, bare, timeout = t.name("lock"), t.name("lock", "bare"), t.ttl + 2
    driver = await t.driver(ttl=t.ttl, env={"BATON_CLOSE_TIMEOUT": f"{timeout}s"})
    await driver.send("acquire", name=bare).ends_with(None)
    work = await driver.hold(name)
    rival = await t.rival(name)
    closing = driver.send("close")
    waited = (await work.signalled()).received - closing.sent
    expect(waited > timeout - 0.1, f"the block was signalled {waited:.3f} s into a close timeout of {timeout} s")
    await closing.done()
    await work.expect_lost("after the close timeout")
    await t.queued(bare, 0)
    await t.expect_tokens(name, [work.token, rival.token], "right after the close timeout")
    await rival.granted()
    await work.leave("Lost")


@case(29, seconds=2)
async def close_inside_work(t: Trial) -> None:
    """close() inside a block neither deadlocks nor releases the lock, and the shutdown finishes when the block ends."""
    name, bare = t.name("lock"), t.name("lock", "bare")
    driver = await t.driver(env=_PATIENT)
    await driver.send("acquire", name=bare).ends_with(None)
    work = await driver.hold(name, nests=True)
    rival = await t.rival(name)
    await work.send("nest", run="close").ends_with(None)
    await asyncio.sleep(VIGIL)
    expect(not rival.span, "close() released the lock under the block that called it")
    await work.leave()
    await rival.granted()
    await t.queued(bare, 0)
