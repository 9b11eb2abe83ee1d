"""Scenarios 44 and 45: a busy client saves the round trip of a release, and the hop through a follower."""

import asyncio

from ..case import case
from ..cluster import MEMBERS
from ..trial import Trial
from ..waiting import expect, until
from .slowness import session_protocol

_CYCLES = 20
#: Far larger than a renewal, so that the bytes at a proxy show where a push went.
_PAYLOAD = "x" * 4000


@case(44, quick=True)
@session_protocol
async def release_with_next_lock(t: Trial) -> None:
    """A background release travels with the next acquisition of any lock, and the last one goes out alone."""
    driver, proxy = await t.proxied(terminate_tls=True)
    names = [t.name("lock", str(number)) for number in range(_CYCLES)]

    async def carries() -> bool:
        sent = proxy.recorded = bytearray()
        await (await driver.hold(t.name("lock"), background_release=True, then=names)).leave()
        for name in (t.name("lock"), *names):
            await t.queued(name, 0)
        carried, alone = sent.count(b'"releases"'), sent.count(b"POST /v1/session/release")
        t.log(f"{_CYCLES} acquisitions carried {carried} releases, and {alone} calls were releases")
        # On a loaded machine, an acquisition or its response can come too late.
        return carried > _CYCLES / 2 > alone if t.group.timed else carried > 0

    await until("acquisitions to carry the releases", carries)


@case(44, quick=True)
@session_protocol
async def carried_release_keeps_order(t: Trial) -> None:
    """A waiter gets the lock before the acquisition that carries its release."""
    name = t.name("lock")
    driver = await t.driver()
    work = await driver.hold(name, background_release=True, then=[name])
    rival = await t.rival(name)
    work.finish()
    await rival.granted()
    await t.queued(name, 2)
    expect(not work.command.result, f"{work.command} ended with {work.command.result} while the rival held the lock")
    await rival.release()
    await work.command.ends_with(None)
    await t.queued(name, 0)


# Not quick, because a loaded machine is too slow for a client to count as busy.
@case(45)
@session_protocol
async def pushes_go_to_leader(t: Trial) -> None:
    """A busy client of a follower sends its pushes to the leader."""
    follower = t.closed_port(member=(await t.cluster.leader() + 1) % len(MEMBERS))
    await follower.listen()
    driver = await t.driver(via=[follower.port, *t.cluster.ports])

    async def bypasses() -> bool:
        before = follower.request_bytes
        await driver.push(t.name("queue"), *[_PAYLOAD] * _CYCLES)
        return follower.request_bytes - before < _CYCLES * len(_PAYLOAD)

    await until("a push to bypass the follower", bypasses)


@case(45, quick=True)
@session_protocol
async def unreachable_leader(t: Trial) -> None:
    """A call that the leader does not answer takes effect once at the client's member, which keeps the session's stream."""
    own, leader = (t.closed_port(member=member, terminate_tls=True) for member in range(2))
    await asyncio.gather(own.listen(), leader.listen())
    driver = await t.driver(via=[own.port, leader.port])
    work = await driver.hold(t.name("lock"))
    sent = leader.recorded = bytearray()
    # The leader serves the push, but its response never arrives.
    leader.latency, leader.delayed = 3600, b"^HTTP/1.1 "
    own.leader_hint = t.cluster.urls([leader.port])
    pushes = 0

    async def has_tried_leader() -> bool:
        nonlocal pushes
        await driver.push(t.name("queue"), "job")
        pushes += 1
        return b"POST /v1/queue/push" in sent

    await until("a push to go to the leader", has_tried_leader)
    await driver.push(t.name("queue"), *["job"] * _CYCLES)
    await t.jobs_become(t.name("queue"), free=pushes + _CYCLES)
    # On a loaded machine, a hedge can go to the same endpoint.
    attempts = sent.count(b"POST /v1/queue/push")
    expect(attempts == 1 or not t.group.timed, f"the client sent {attempts} pushes to a leader that does not respond")
    expect(b"/v1/session/watch" not in sent, "the client has moved its stream to the leader")
    await work.expect_safe("after the leader has failed")
    await work.leave()
