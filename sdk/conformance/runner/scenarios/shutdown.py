"""Scenario 29: closing a client under running work."""

import asyncio

from ..case import case
from ..cluster import DATA_PREFIX
from ..driver import Driver, Work
from ..trial import LONG_TTL, Trial
from ..waiting import expect
from .loss import VIGIL
from .ownership import MARGIN_TTL

_PATIENT = {"BATON_CLOSE_TIMEOUT": f"{LONG_TTL}s"}


async def _hold_bare(t: Trial, driver: Driver) -> Work:
    return await driver.send("acquire", name=t.name("lock", "bare"), watch=True).started()


async def _release_at_signal(t: Trial, bare: Work) -> None:
    """Ends a bare hold during close()."""
    await bare.signalled()
    await t.expect_tokens(bare.span.resource, [bare.token], "after its signal, but before its release")
    # Only a release by the owner reports Lost, and the driver releases from another thread or task.
    await bare.send("release").ends_with(None, "Lost")


@case(29, quick=True, seconds=2)
async def close_waits(t: Trial) -> None:
    """close() fails waiters, serves a running block until it ends, and then signals the bare holds and awaits their release."""
    name = t.name("lock")
    driver = await t.driver(env=_PATIENT)
    bare = await _hold_bare(t, driver)
    work = await driver.hold(name, nests=True)
    waiter = driver.send("lock", name=name)
    await t.queued(name, 2)
    rival = await t.rival(name)
    closing = driver.send("close")
    await asyncio.sleep(VIGIL)
    expect(not rival.span, "close() released the lock under a running block")
    await waiter.ends_with("Closed")
    await work.expect_safe("during close()")
    await bare.expect_safe("while a block, which may rely on it, was running")
    await work.send("put", key=DATA_PREFIX + t.name("key"), value="closing").ends_with(None)
    await work.send("nest", name=t.name("lock", "inner")).ends_with(None)
    expect(not closing.result, "close() returned while a block was running")
    await work.leave()
    await _release_at_signal(t, bare)
    await closing.ends_with(None)
    await rival.granted()
    await t.expect_tokens(bare.span.resource, [], "after close()")


@case(29, quick=True, seconds=5)
async def close_keeps_bare_holds(t: Trial) -> None:
    """close() signals a bare lock or leadership that is never released, returns, and does not hand it over."""
    driver = await t.driver(ttl=MARGIN_TTL, env={"BATON_CLOSE_TIMEOUT": "1s"} if t.language.awaits_work else _PATIENT)
    leader = await driver.send(
        "acquire", name=t.name("election"), election=True, value="driver", watch=t.language.awaits_work
    ).started()
    holds = (await _hold_bare(t, driver), leader)
    await driver.send("close").ends_with(None)
    await asyncio.sleep(VIGIL)
    for hold in holds:
        await t.expect_tokens(hold.span.resource, [hold.token], "after close()")
        await hold.expect_over("after close()")


@case(29, seconds=25)
async def close_times_out(t: Trial) -> None:
    """close() renews until its timeout. It then signals the loss, and lets the holds that are still in use expire."""
    name, timeout = t.name("lock"), t.ttl + 2
    driver = await t.driver(ttl=t.ttl, env={"BATON_CLOSE_TIMEOUT": f"{timeout}s"})
    bare = await _hold_bare(t, driver)
    work = await driver.hold(name, nests=t.language.awaits_work)
    rival = await t.rival(name)
    closing = driver.send("close")
    waited = (await work.signalled()).received - closing.sent
    expect(waited > timeout - 0.1, f"the block was signalled {waited:.3f} s into a close timeout of {timeout} s")
    await closing.done()
    await work.expect_lost("after the close timeout")
    await bare.expect_over("after the close timeout")
    await t.expect_tokens(bare.span.resource, [bare.token], "right after the close timeout")
    if t.language.awaits_work:
        t.notes.append("drops the block, and renews the bare hold until it is released")
        await asyncio.sleep(t.ttl + VIGIL)
        await t.expect_tokens(bare.span.resource, [bare.token], "one TTL after the close timeout")
    else:
        await t.expect_tokens(name, [work.token, rival.token], "right after the close timeout")
    await rival.granted()
    await work.leave("Lost")


@case(29, seconds=2)
async def close_inside_work(t: Trial) -> None:
    """close() inside a block neither deadlocks nor releases the lock, and the shutdown finishes when the block ends."""
    name = t.name("lock")
    driver = await t.driver(env=_PATIENT)
    bare = await _hold_bare(t, driver)
    work = await driver.hold(name, nests=True)
    rival = await t.rival(name)
    await work.send("nest", run="close").ends_with(None)
    await asyncio.sleep(VIGIL)
    expect(not rival.span, "close() released the lock under the block that called it")
    # The block's caller may wait for the shutdown that it has started.
    leaving = t.background(work.leave())
    await _release_at_signal(t, bare)
    await leaving
    await rival.granted()
    await t.queued(bare.span.resource, 0)
