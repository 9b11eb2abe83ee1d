"""Scenarios 41 and 42: a slow cluster or a missing stream costs no lock, and releases travel with other calls."""

import asyncio
import contextlib
import re
from collections import Counter
from functools import partial, wraps

from ..api import BROKEN
from ..case import Body, case
from ..cluster import ClusterOptions
from ..driver import Command, Driver
from ..rival import Rival
from ..system import HOST
from ..trial import LONG_TTL, Trial
from ..waiting import expect, now, until

#: Longer than an attempt of a call waits before it is hedged.
_PAUSE = 2.5
#: Even a pause that a loaded machine has doubled ends before the stream has missed two keepalives.
_TTL = 20
_TIMEOUT = 2.5
_ABANDONED = 100
#: The attempts of one ordinary call, which measure the length of an outage at the client's own pace.
_YARDSTICK = 8
_UNAVAILABLE_BODY = b'{"code":14,"message":"baton: the member cannot serve","reason":"UNAVAILABLE"}'
_UNAVAILABLE = b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s" % (
    len(_UNAVAILABLE_BODY),
    _UNAVAILABLE_BODY,
)


def session_protocol(body: Body) -> Body:
    """Limits a case to the clients of the session protocol."""

    @wraps(body)
    async def limited(t: Trial) -> None:
        if t.language.grpc:
            t.notes.append("takes locks through etcd's API, so this does not apply")
        else:
            await body(t)

    return limited


async def _is_granted(command: Command, *excuses: str) -> bool:
    """Lets an acquisition with a timeout end. On a loaded machine, the response can miss the allowance."""
    await command.driver.wait(f"the start or end of {command}", lambda: command.works or command.result)
    if command.works:
        await command.works[0].leave()
    else:
        await command.ends_with("Unavailable", *excuses)
    return bool(command.works)


async def _wait_with_timeout(t: Trial, driver: Driver) -> Command:
    waiter = driver.send("lock", name=t.name("lock"), timeout_ms=int(_TIMEOUT * 1000))

    async def has_joined() -> object:
        return waiter.result or len(await t.tokens(t.name("lock"))) == 2

    await until(f"{waiter} to join the wait queue", has_joined)
    return waiter


async def _hand_over(t: Trial, rival: Rival, waiter: Command) -> bool:
    """Releases the lock, and returns whether the waiter gets it. Only a release after the timeout excuses Busy."""
    await rival.release()
    # The SDK's timer starts after the command was sent, but can be rounded down.
    is_late = now() > waiter.sent + _TIMEOUT - 0.1
    t.log(f"the lock was released {'after' if is_late else 'before'} the timeout")
    is_granted = await _is_granted(waiter, *(["Busy"] if is_late else []))
    await t.queued(t.name("lock"), 0)
    return is_granted


@case(41, quick=True, seconds=15)
@session_protocol
async def all_members_pause(t: Trial) -> None:
    """While no member responds, a session keeps the connections of its renewal and its stream, and stays at its member."""
    first, second = (t.closed_port(member=member, terminate_tls=True) for member in range(2))
    await asyncio.gather(first.listen(), second.listen())
    # The second member resumes last, so no hedge can win.
    second.cut_off()
    driver = await t.driver(ttl=_TTL, via=[first.port, second.port])
    work = await driver.hold(t.name("lock"))
    closed = await first.cut_off_at(b"POST /v1/session/renew")
    await asyncio.sleep(_PAUSE)
    expect(not closed(), f"the client closed {closed()} connections of a member that was only slow")
    first.resume()
    await (await driver.hold(t.name("lock", "free"))).leave()
    second.reset()
    await (await driver.hold(t.name("lock", "free"))).leave()
    # On a loaded machine, this call can be hedged too.
    expect(not second.request_bytes or not t.group.timed, "the client has moved to the second member")
    await work.expect_safe("after the pause")
    await work.leave()


@case(41, quick=True, seconds=8, cluster=ClusterOptions())
@session_protocol
async def member_stops_under_waiter(t: Trial) -> None:
    """A waiter with a timeout gets a lock that becomes free while its member restarts."""
    driver = await t.driver()
    rival = await t.rival(t.name("lock"))
    await t.together("wait", partial(asyncio.sleep, 0))
    waiter = await _wait_with_timeout(t, driver)
    await t.together("stop the clients' member", partial(t.cluster.control, "stop", 0))
    expect(await _hand_over(t, rival, waiter) or not t.group.timed, f"{waiter} ended with {waiter.result}")


@case(41, quick=True, seconds=4)
@session_protocol
async def grant_at_timeout(t: Trial) -> None:
    """A waiter that learns of its grant only at its timeout keeps the lock."""
    driver, proxy = await t.proxied(terminate_tls=True)
    proxy.buffer_streams()

    async def keeps_grant() -> bool:
        rival = await t.rival(t.name("lock"))
        return await _hand_over(t, rival, await _wait_with_timeout(t, driver))

    await until("a waiter to keep its grant", keeps_grant)


@case(41, quick=True, seconds=15)
@session_protocol
async def buffering_proxy(t: Trial) -> None:
    """Behind a proxy that buffers the session's stream, a waiter learns of its grant, and a holder of its loss."""
    name = t.name("lock")
    proxy = t.closed_port(terminate_tls=True)
    proxy.buffer_streams()
    await proxy.listen()
    driver = await t.driver(ttl=t.ttl, via=[proxy.port])
    rival = await t.rival(name)
    waiter = driver.send("lock", name=name)
    token = (await t.queued(name, 2))[1]
    await rival.release()
    work = await waiter.started()
    expect(work.token == token, f"the waiter got token {work.token} instead of its original token {token}")
    await t.evict(work)
    await work.signalled()
    await work.leave("Lost")


async def _refuse(calls: Counter[bytes], reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Plays a member that cannot serve, and counts the calls by path, also inside a batch."""
    with contextlib.closing(writer), contextlib.suppress(*BROKEN):
        while True:
            head = await reader.readuntil(b"\r\n\r\n")
            length = re.search(rb"(?i)\r\ncontent-length: *(\d+)", head)
            body = await reader.readexactly(int(length[1]) if length else 0)
            path = head.split()[1].partition(b"?")[0].removesuffix(b"/batch")
            calls[path] += max(1, body.count(b'"request"'))
            writer.write(_UNAVAILABLE)


@case(42, quick=True, seconds=8)
@session_protocol
async def abandoned_in_outage(t: Trial) -> None:
    """In an outage, the cleanup of many abandoned acquisitions takes fewer calls than there are acquisitions."""
    calls: Counter[bytes] = Counter()
    context = t.cluster.certificates.server_context() if t.cluster.certificates else None
    refusing = await asyncio.start_server(partial(_refuse, calls), HOST, ssl=context)
    t.cleanup.callback(refusing.close)
    driver, proxy = await t.proxied(terminate_tls=True)
    member, proxy.target = proxy.target, refusing.sockets[0].getsockname()[1]
    proxy.reset()
    async with t.group.cpus.reserve():
        for waiter in [driver.send("lock", name=t.name("lock", str(number)), timeout_ms=1) for number in range(_ABANDONED)]:
            await waiter.ends_with("Unavailable")
    calls.clear()
    push = driver.send("push", queue=t.name("queue"), payload="job")

    async def has_retried() -> object:
        return calls[b"/v1/session/release"] and (calls[b"/v1/queue/push"] >= _YARDSTICK or push.result)

    await until("retries of a push and of the releases", has_retried)
    releases, pushes = calls[b"/v1/session/release"], calls[b"/v1/queue/push"]
    expect(releases < _ABANDONED, f"the client sent {releases} releases during {pushes} attempts of one push")
    proxy.target = member
    proxy.reset()
    await (await driver.hold(t.name("lock", "0"))).leave()


@case(42, quick=True)
@session_protocol
async def try_after_background_release(t: Trial) -> None:
    """A background release does not wait for the cluster, and a try of the same lock succeeds although it overtakes the release."""
    name = t.name("lock")
    # A release that waited would exhaust the runner's patience, and no renewal comes before that.
    driver, proxy = await t.proxied(ttl=2 * LONG_TTL, env={"BATON_COMMAND_TIMEOUT": "10m"}, terminate_tls=True)
    work = await driver.hold(name, background_release=True)
    proxy.latency, proxy.delayed = LONG_TTL, b"/v1/session/release"
    await work.leave()
    await until("a try to succeed", lambda: _is_granted(driver.send("lock", name=name, background_release=True, **{"try": True})))
    proxy.latency = 0
    proxy.reset()
    await t.queued(name, 0)
