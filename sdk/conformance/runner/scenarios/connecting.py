"""Scenarios 15, 16 and 39: endpoints, logins and the cluster's release."""

import asyncio

from ..api import Refused
from ..case import case
from ..cluster import MEMBERS, ClusterOptions
from ..proxy import Proxy
from ..system import HOST
from ..trial import Trial
from ..waiting import expect, until

TOKEN_TTL = 5
_OLD_LEVEL = 21
_TOO_OLD = "this client needs Baton 0.2.0 or later, but the cluster runs 0.1.5: upgrade all members first"


async def _fail_over(t: Trial, first: Proxy) -> None:
    second = t.closed_port()
    await second.listen()
    async with t.measuring():
        driver = await t.spawn(via=[first.port, second.port])
        work = await driver.hold(t.name("lock"))
    assert second.first_accepted
    t.within(2, second.first_accepted - (first.first_accepted or work.command.sent), "moving to the second endpoint")
    await work.leave()
    driver.process.close()


@case(15)
async def first_endpoint_refuses(t: Trial) -> None:
    """If the first endpoint refuses connections, the next one is used within 2 s."""
    await _fail_over(t, t.closed_port())


@case(15, quick=True)
async def first_endpoint_silent(t: Trial) -> None:
    """If the first endpoint accepts connections but never responds, the next one is used within 2 s."""
    first = t.closed_port()
    first.cut_off()
    await first.listen()
    await _fail_over(t, first)
    expect(first.first_accepted, "the first endpoint was never tried")


@case(15, seconds=55)
async def fails_back(t: Trial) -> None:
    """A client returns to its preferred endpoint once that serves again, and keeps its hold."""
    if t.language.grpc:
        t.notes.append("stays at the endpoint that it failed over to")
        return
    first, second = t.closed_port(), t.closed_port(member=1)
    await second.listen()
    driver = await t.driver(ttl=t.ttl, via=[first.port, second.port])
    work = await driver.hold(t.name("lock"))
    await first.listen()

    async def has_moved() -> bool:
        return first.connections > 0 and second.connections == 0

    await until("all connections to move to the first endpoint", has_moved)
    await asyncio.sleep(t.ttl)
    await work.expect_safe("one TTL after the failback")
    await work.leave()


@case(15, seconds=5)
async def all_endpoints_down(t: Trial) -> None:
    """If every endpoint is down, the call fails with Unavailable, which names each of them."""
    ports = [t.closed_port().port for _ in MEMBERS]
    async with t.group.cpus.reserve():
        driver = await t.spawn(via=ports, env={"BATON_COMMAND_TIMEOUT": "5s"})
    result = await driver.send("lock", name=t.name("lock")).ends_with("Unavailable")
    for port in ports:
        expect(f"{HOST}:{port}" in result.message, f"the error does not name {HOST}:{port}: {result.message}")


@case(16, seconds=15, cluster=ClusterOptions(token_ttl=TOKEN_TTL))
async def token_expires(t: Trial) -> None:
    """A job during which the login token expires is acknowledged."""
    queue = t.name("queue")
    driver = await t.driver(ttl=t.ttl)
    await driver.push(queue, "job")
    worker = driver.send("work", queue=queue, concurrency=1, grace_ms=1000)
    job = await worker.started()

    # This token is younger than the one with which the job was claimed.
    assert t.api.credentials
    token = (await t.api.call("/v3/auth/authenticate", t.api.credentials))["token"]

    async def has_expired() -> bool:
        await asyncio.sleep(1)
        try:
            await t.api.attempt(0, "/v1/queue/stats", {"queue": queue}, token=token)
        except Refused as error:
            return error.reason == "UNAUTHENTICATED"
        return False

    await until("a login token to expire", has_expired)
    await asyncio.sleep(t.ttl)
    await job.expect_safe("one TTL after the token had expired")
    job.finish()
    await t.jobs_become(queue)
    expect(len(worker.works) == 1, f"the job ran {len(worker.works)} times")


@case(16, quick=True, seconds=20, cluster=ClusterOptions(token_ttl=TOKEN_TTL))
async def logins_hang(t: Trial) -> None:
    """A hold outlives its login token, also while another call waits for a login that gets no response."""
    driver, proxy = await t.proxied(ttl=t.ttl, terminate_tls=True)
    work = await driver.hold(t.name("lock"))
    proxy.drops_logins = True
    await asyncio.sleep(TOKEN_TTL)
    driver.send("push", queue=t.name("queue"), payload="job")
    await asyncio.sleep(t.ttl)
    await work.expect_safe("one TTL after the token had expired")
    if t.language.grpc:
        t.notes.append("speaks gRPC, so its logins succeeded")
    else:
        expect(proxy.dropped_logins > 0, "the client never tried to log in again")
    proxy.drops_logins = False
    await work.leave()


@case(16, cluster=ClusterOptions(token_ttl=300))
async def wrong_password(t: Trial) -> None:
    """A wrong password fails with Denied at once."""
    async with t.group.cpus.reserve():
        # An SDK that retried until its timeout would exhaust the runner's patience.
        driver = await t.spawn(env={"BATON_PASSWORD": "not-the-password", "BATON_COMMAND_TIMEOUT": "10m"})
        result = await driver.send("lock", name=t.name("lock")).ends_with("Denied")
        expect("not-the-password" not in result.message, f"the error reveals the password: {result.message}")
        # The first call also had to load the SDK's code.
        again = driver.send("lock", name=t.name("lock"))
        t.within(1, (await again.ends_with("Denied")).received - again.sent, "the refusal")


@case(39, quick=True)
async def cluster_too_old(t: Trial) -> None:
    """A client refuses a cluster that is older than it supports, and names both releases."""

    async def is_old() -> bool:
        return (await t.api.call("/v1/capabilities", {})).get("feature_level") == _OLD_LEVEL

    queue = t.name("queue")
    async with t.group.cpus.reserve():
        # A development cluster hides BATON_* variables from its members, so this needs a separate one.
        backup = await t.cluster.back_up(t.directory)
        port, t.api = await t.cluster.restore(backup, t.cleanup, "--planned-move", env={"BATON_CHAOS_LEVEL": str(_OLD_LEVEL)})
        await until(f"the member to publish level {_OLD_LEVEL}, as only a test build does", is_old)
        driver = await t.spawn(via=[port])
        commands = [driver.send("push", queue=queue, payload="job")]
        if t.language.grpc:
            t.notes.append("takes locks through etcd's API, so only a push was tested")
        else:
            commands.append(driver.send("lock", name=t.name("lock")))
        for command in commands:
            message = (await command.ends_with("Unsupported")).message
            expect(_TOO_OLD in message, f"{command} failed with {message!r}, expected {_TOO_OLD!r}")
    expect(not await t.jobs(queue), "the refused push has taken effect")
