"""Scenarios 6 to 9 and 11 to 13: a holder loses its lock."""

import asyncio
import base64
import signal
from functools import partial

from ..case import case
from ..cluster import DATA_PREFIX, ClusterOptions
from ..driver import Work
from ..history import short_notice
from ..rival import Rival
from ..trial import Trial
from ..waiting import PATIENCE, expect, now

#: Seconds that a loss signal may take to get from the SDK's timer to the runner.
SIGNAL_DELIVERY = 0.25
#: Seconds for which the runner watches for something that must not happen.
VIGIL = 2


async def outlive(t: Trial, work: Work, rival: Rival, *, notice: float) -> None:
    """Keeps checking a holder that cannot renew, and expects the checks to fail `notice` seconds before the rival's grant."""
    give_up = now() + PATIENCE
    await work.check_until(lambda: rival.span or now() > give_up)
    successor = await rival.granted()
    await work.is_safe()
    problem = short_notice(work.span, successor, notice)
    expect(not problem, str(problem))


@case(6, quick=True, seconds=10)
async def proxy_drops_member_side(t: Trial) -> None:
    """If a proxy closes only its connections to the member, nobody gets the lock before the holder's deadline."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    await work.expect_safe("before the fault")
    t.log("dropping the member's side")
    proxy.drop_member_side()
    await outlive(t, work, rival, notice=t.ttl / 10)
    await work.signalled()


@case(7, seconds=10)
async def holder_vanishes(t: Trial) -> None:
    """If the holder is cut off behind a proxy that keeps its connections open, the next waiter has the lock within TTL + 2 s."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    t.log("cutting the holder off")
    proxy.cut_off()
    cut = now()
    t.within(t.ttl + 2, (await rival.granted()).started - cut, "the takeover")
    await work.expect_lost("after the takeover")


@case(7, seconds=10)
async def holder_suspended(t: Trial) -> None:
    """If the holder is suspended, the next waiter has the lock within TTL + 2 s."""
    driver = await t.driver(ttl=t.ttl)
    await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    t.log("suspending the holder")
    driver.process.signal(signal.SIGSTOP)
    suspended = now()
    t.within(t.ttl + 2, (await rival.granted()).started - suspended, "the takeover")


@case(8, seconds=10)
async def cut_off_check(t: Trial) -> None:
    """When the holder is cut off, check() fails a tenth of the TTL before anybody else has the lock."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    await work.expect_safe("before the fault")
    t.log("cutting the holder off")
    proxy.cut_off()
    await outlive(t, work, rival, notice=t.ttl / 10)


@case(8, seconds=10)
async def cut_off_signal(t: Trial) -> None:
    """When the holder is cut off, the loss signal fires by itself, a tenth of the TTL before anybody else has the lock."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    t.log("cutting the holder off")
    proxy.cut_off()
    told = await work.signalled()
    due = (await rival.granted()).started - t.ttl / 10
    t.within(SIGNAL_DELIVERY, told.received - due, "the signal, counted from a tenth of the TTL before the takeover,")


@case(8, seconds=20, cluster=ClusterOptions())
async def no_quorum(t: Trial) -> None:
    """When the leader loses quorum, the holder is told during the outage, a tenth of the TTL before anybody else has the lock."""
    driver = await t.driver(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    await work.expect_safe("before the fault")

    await t.together("freeze the followers", partial(t.cluster.control, "pause", "followers"))
    frozen = now()
    t.within(t.ttl + 2, (await work.signalled()).received - frozen, "the loss signal")
    await work.expect_lost("after the loss signal")
    await t.together("resume the followers", partial(t.cluster.control, "resume", "all"))
    await outlive(t, work, rival, notice=t.ttl / 10)
    await work.leave("Lost")


@case(9, quick=True, seconds=12)
async def no_release_under_work(t: Trial) -> None:
    """After signalling a loss, the SDK does not release the lock until the work has returned."""
    name = t.name("lock")
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(name)
    session = (await t.places(name))[0]["session"]
    rival = await t.rival(name)
    renewing = t.background(t.keep_alive(session))
    t.log("cutting the holder off")
    proxy.cut_off()
    await work.signalled()
    t.log("reconnecting the holder")
    proxy.reset()
    await asyncio.sleep(2 * VIGIL)
    await t.expect_tokens(name, [work.token, rival.token], "while the signalled work is still running")
    await work.expect_lost("after the loss signal")
    renewing.cancel()
    await work.leave("Lost")
    await rival.granted()


@case(11, quick=True, seconds=10)
async def check_after_pause(t: Trial) -> None:
    """After a pause beyond the deadline, the first check() fails."""
    driver = await t.driver(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    rival = await t.rival(t.name("lock"))
    t.log("suspending the holder")
    driver.process.signal(signal.SIGSTOP)
    await rival.granted()
    # The command is waiting when the process resumes, so it races with the SDK's timers.
    check = work.send("check")
    driver.process.signal(signal.SIGCONT)
    expect(not await work.verdict(check), "the first check() after the pause succeeded")
    await work.signalled()
    await work.leave("Lost")


@case(11, seconds=13)
async def check_after_blocking(t: Trial) -> None:
    """After the event loop was blocked beyond the deadline, the first check() fails, unless renewals went on meanwhile."""
    driver = await t.driver(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    await t.rival(t.name("lock"))
    # If the rival gets the lock during the stall, a successful check is an overlap.
    if await work.verdict(work.send("check", stall_ms=(t.ttl + 3) * 1000)):
        await work.leave()
    else:
        expect(t.language.event_loop, "the hold was lost because one thread was blocked")
        await work.leave("Lost")
    if not t.language.event_loop:
        t.notes.append("has no event loop, so a thread was blocked instead, and the hold had to survive")


@case(12, quick=True)
async def unnoticed_eviction(t: Trial) -> None:
    """A block whose hold was force-released ends with Lost, even if it never looked and the news has not arrived yet."""
    driver, proxy = await t.proxied()
    work = await driver.hold(t.name("lock"), blind=True)
    proxy.cut_off()
    await t.evict(work)
    work.finish()
    await asyncio.sleep(0.2)
    proxy.resume()
    await work.command.ends_with("Lost")


@case(12, seconds=10)
async def unnoticed_expiry(t: Trial) -> None:
    """A block whose session expired ends with Lost, even if it never looked."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(t.name("lock"), blind=True)
    rival = await t.rival(t.name("lock"))
    proxy.cut_off()
    await rival.granted()
    proxy.reset()
    await work.leave("Lost")


@case(13, quick=True, seconds=10)
async def forced_release(t: Trial) -> None:
    """After a forced release, the holder is told and its fenced write is refused. Reconnecting does not take the lock again."""
    name, key = t.name("lock"), DATA_PREFIX + t.name("key")
    # After the reset, only a renewal tells a holder of its loss.
    driver, proxy = await t.proxied(ttl=t.ttl)
    for disconnected in (False, True):
        work = await driver.hold(name)
        await work.send("put", key=key, value="held").ends_with(None)
        if disconnected:
            proxy.cut_off()
        await t.evict(work)
        if disconnected:
            # The holder cannot know yet, so only the server can refuse this write.
            write = work.send("put", key=key, value="stale")
            await asyncio.sleep(0.2)
            proxy.resume()
            await write.ends_with("Lost")
            await work.leave("Lost")
            work = await driver.hold(name)
            proxy.cut_off()
            await t.evict(work)
            t.log("resetting the connections, which discards the news")
            proxy.reset()
        await work.signalled()
        await work.expect_lost("after the loss signal")
        await work.send("put", key=key, value="stale").ends_with("Lost")
        stored = await t.api.call("/v3/kv/range", {"key": base64.b64encode(key.encode()).decode()})
        value = base64.b64decode(stored["kvs"][0]["value"])
        expect(value == b"held", f"the key has the value {value!r} of a refused write")
        await asyncio.sleep(VIGIL)
        await t.expect_tokens(name, [], "after the forced release")
        await work.leave("Lost")
