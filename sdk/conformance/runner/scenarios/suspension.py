"""Scenarios 36 and 37: a session with a grace period."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from ..case import case
from ..cluster import ClusterOptions
from ..driver import Command, Driver, Work
from ..trial import Trial
from ..waiting import expect, now
from .loss import SIGNAL_DELIVERY, VIGIL, outlive

_TTL = 10
_OUTAGE = 3 * _TTL
_GRACE = {"BATON_SESSION_GRACE": "60s", "BATON_COMMAND_TIMEOUT": "20s"}


async def _campaign(t: Trial, driver: Driver, suffix: str = "a") -> Work:
    """Becomes the leader in the bare form."""
    return await driver.send("acquire", name=t.name("election", suffix), election=True, value="driver", watch=True).started()


async def _keep_alive(t: Trial, work: Work) -> None:
    t.background(t.keep_alive((await t.places(work.span.resource))[0]["session"]))


async def _expect_paused(work: Work) -> None:
    await work.signalled()
    await work.expect_lost("during the suspension")


async def _end_term(term: Work) -> None:
    await _expect_paused(term)
    if not term.ended:
        term.finish("stop")


async def _expect_resumed(t: Trial, candidate: Command) -> None:
    first, second = candidate.works[0], await candidate.started(2)
    expect(second.token == first.token, f"the candidate's term continued with token {second.token} instead of {first.token}")
    await second.expect_safe("in the resumed term")
    await first.expect_over("in the resumed term")


async def _ride_out(t: Trial, fault: Callable[[], Awaitable[None]]) -> None:
    driver = await t.driver(ttl=_TTL, env=_GRACE)
    leader = await _campaign(t, driver)
    led, awaited = t.name("election", "led"), t.name("lock")
    candidate = driver.send("lead", name=led, value="driver")
    term = await candidate.started()
    blocker = await t.rival(awaited)
    waiter = driver.send("lock", name=awaited)
    await t.queued(awaited, 2)
    queues = {}
    for name in (leader.span.resource, led, awaited):
        await t.rival(name)
        queues[name] = await t.tokens(name)

    await t.together("begin the outage", fault)
    outage = t.background(asyncio.sleep(_OUTAGE))
    await _expect_paused(leader)
    await _end_term(term)
    verdict = asyncio.ensure_future(leader.resume())
    t.cleanup.callback(verdict.cancel)
    await outage
    await leader.expect_lost("at the end of the outage")
    expect(not verdict.done() and len(candidate.works) == 1, "there was a verdict during the outage")
    await t.together("end the outage", partial(t.cluster.control, "heal", None))

    expect(await verdict, "the leadership was lost")
    await leader.expect_safe("after it had resumed")
    await _expect_resumed(t, candidate)
    for name, tokens in queues.items():
        await t.expect_tokens(name, tokens, "after the outage")
    await blocker.release()
    work = await waiter.started()
    expect(work.token == queues[awaited][1], f"the waiter got token {work.token} instead of {queues[awaited][1]}")
    await work.leave()
    await t.evict(leader)
    await leader.signalled()


@case(36, seconds=40, cluster=ClusterOptions())
async def all_members_restart(t: Trial) -> None:
    """If all members are down for three TTLs, a leader pauses and resumes with its token, and a waiter keeps its position."""
    await _ride_out(t, partial(t.cluster.control, "kill", "all"))


@case(36, seconds=40, cluster=ClusterOptions())
async def quorum_lost(t: Trial) -> None:
    """If quorum is lost for three TTLs, a leader pauses and resumes with its token, and a waiter keeps its position."""
    await _ride_out(t, partial(t.cluster.lose_quorum, "kill"))


@case(36, seconds=40, cluster=ClusterOptions())
async def followers_lost(t: Trial) -> None:
    """If only the Raft leader runs for three TTLs, a leader pauses and resumes with its token, and a waiter keeps its position."""
    await _ride_out(t, partial(t.cluster.control, "kill", "followers"))


@case(37, seconds=15)
async def partitioned_alone(t: Trial) -> None:
    """A leader that is partitioned alone pauses before its successor starts, and never resumes."""
    driver, proxy = await t.proxied(ttl=t.ttl, env=_GRACE)
    leader = await _campaign(t, driver)
    led = t.name("election", "led")
    candidate = driver.send("lead", name=led, value="driver")
    term = await candidate.started()
    rival, successor = await t.rival(leader.span.resource), await t.rival(led)
    await leader.expect_safe("before the fault")
    proxy.cut_off()
    await outlive(t, leader, rival, notice=t.ttl / 10)
    due = (await successor.granted()).started - t.ttl / 10
    t.within(
        SIGNAL_DELIVERY, (await term.signalled()).received - due, "the signal, counted from a tenth of the TTL before the takeover,"
    )
    await _end_term(term)
    await leader.signalled()
    proxy.reset()
    expect(not await leader.resume(), "the leadership has resumed beside its successor")
    await leader.expect_lost("after the verdict")
    await t.queued(led, 2)
    expect(len(candidate.works) == 1, "the term has resumed beside its successor")
    await successor.release()
    await (await candidate.started(2)).expect_safe("in a new term")


@case(37, quick=True, seconds=12)
async def released_while_suspended(t: Trial) -> None:
    """A hold that was force-released during a suspension does not resume. The session's other holds do, but not by themselves."""
    driver, proxy = await t.proxied(ttl=_TTL, env=_GRACE)
    evicted, kept, idle = [await _campaign(t, driver, suffix) for suffix in ("evicted", "kept", "idle")]
    await _keep_alive(t, kept)
    proxy.cut_off()
    for work in (evicted, kept, idle):
        await _expect_paused(work)
    await t.evict(evicted)
    proxy.reset()
    expect(not await evicted.resume(), "the force-released hold has resumed")
    expect(await kept.resume(), "the other hold was lost")
    await kept.expect_safe("after it had resumed")
    await evicted.expect_lost("after the verdict")
    await idle.expect_lost("without a call of resume")
    await t.expect_tokens(evicted.span.resource, [], "after the verdict")


@case(37, seconds=15)
async def restored_while_suspended(t: Trial) -> None:
    """A hold does not resume on a restored cluster, even if the backup has its session and its token."""
    driver, proxy = await t.proxied(ttl=t.ttl, env=_GRACE)
    leader = await _campaign(t, driver)
    backup = await t.cluster.back_up(t.directory)
    proxy.cut_off()
    await _expect_paused(leader)
    async with t.group.cpus.reserve():
        proxy.target, t.api = await t.cluster.restore(backup, t.cleanup, "--planned-move")
    await t.expect_tokens(leader.span.resource, [leader.token], "after the restore")
    await _keep_alive(t, leader)
    proxy.reset()
    expect(not await leader.resume(), "the hold has resumed on the restored cluster")
    await leader.expect_lost("after the verdict")


@case(37, seconds=10)
async def restored_while_active(t: Trial) -> None:
    """A renewal by a restored cluster does not extend a hold, even if the backup has its session and its token."""
    driver, proxy = await t.proxied(ttl=t.ttl)
    work = await driver.hold(t.name("lock"))
    backup = await t.cluster.back_up(t.directory)
    async with t.group.cpus.reserve():
        port, t.api = await t.cluster.restore(backup, t.cleanup, "--planned-move")
        await t.expect_tokens(work.span.resource, [work.token], "after the restore")
    await work.expect_safe("before its first renewal by the restored cluster")
    proxy.target = port
    proxy.reset()
    deadline = now() + t.ttl
    await work.check_until(lambda: now() > deadline)
    await work.expect_lost("one TTL after the restore")


@case(37, seconds=18)
async def grace_period_ends(t: Trial) -> None:
    """The end of the grace period loses a hold, even if the cluster still has it."""
    driver, proxy = await t.proxied(ttl=t.ttl, env={"BATON_SESSION_GRACE": "3s"})
    leader = await _campaign(t, driver)
    await _keep_alive(t, leader)
    proxy.cut_off()
    await _expect_paused(leader)
    expect(not await leader.resume(), "the hold has resumed without the cluster")
    proxy.reset()
    await asyncio.sleep(VIGIL)
    expect(not await leader.resume(), "the hold has resumed after the grace period")
    await leader.send("release").done()
    await t.queued(leader.span.resource, 0)
