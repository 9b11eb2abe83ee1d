"""Scenarios 31, 32 and 34: recovery from an outage, a cluster reset and a name collision."""

import asyncio
import base64
from functools import partial

from ..case import case
from ..cluster import DATA_PREFIX, ClusterOptions
from ..trial import LONG_TTL, Trial
from ..waiting import expect, now

_COMMAND_TIMEOUT = 5
_IMPATIENT = {"BATON_COMMAND_TIMEOUT": f"{_COMMAND_TIMEOUT}s"}


async def _write_during_outage(t: Trial, *, expires: bool) -> None:
    driver, proxy = await t.proxied(ttl=t.ttl if expires else LONG_TTL, env=_IMPATIENT)
    candidate = driver.send("lead", name=t.name("election"), value="driver")
    first = await candidate.started()
    proxy.cut_off()
    await first.send("put", key=DATA_PREFIX + t.name("key"), value="outage").ends_with("Unavailable", "OutcomeUnknown", "Lost")
    if expires:
        await first.signalled()
    if not first.ended:
        await first.finish("rethrow").ends_with(None)
    # The release or the next campaign times out too.
    await asyncio.sleep(_COMMAND_TIMEOUT + 1)
    proxy.reset()
    second = await candidate.started(2)
    await second.expect_safe("after the outage")
    second.finish("fail")
    await candidate.ends_with("Failed")


@case(31, seconds=45)
async def write_in_short_outage(t: Trial) -> None:
    """A leader whose write fails in an outage shorter than the TTL campaigns again. Its own exception ends the candidate."""
    await _write_during_outage(t, expires=False)


@case(31, seconds=18)
async def write_in_long_outage(t: Trial) -> None:
    """A leader whose write fails in an outage longer than the TTL campaigns again. Its own exception ends the candidate."""
    await _write_during_outage(t, expires=True)


@case(31, seconds=18)
async def idle_in_long_outage(t: Trial) -> None:
    """A waiting candidate and an idle worker outlive an outage that is longer than the TTL and the command timeout."""
    name, queue = t.name("election"), t.name("queue")
    driver, proxy = await t.proxied(ttl=t.ttl, env=_IMPATIENT)
    rival = await t.rival(name)
    candidate = driver.send("lead", name=name, value="driver")
    await t.queued(name, 2)
    worker = driver.send("work", queue=queue, concurrency=1, grace_ms=1000)
    await driver.push(queue, "before")
    (await worker.started()).finish()
    await t.jobs_become(queue)
    proxy.cut_off()
    await t.queued(name, 1)
    await asyncio.sleep(_COMMAND_TIMEOUT + 1)
    proxy.reset()
    await rival.release()
    await candidate.started()
    await driver.push(queue, "after")
    await worker.started(2)


@case(31, seconds=25)
async def abandoned_session(t: Trial) -> None:
    """After a long outage, a candidate leads within 2 s, although the cluster has extended the session that it gave up."""
    name = t.name("election")
    driver, proxy = await t.proxied(ttl=t.ttl, env=_IMPATIENT)
    candidate = driver.send("lead", name=name, value="driver")
    first = await candidate.started()
    t.background(t.keep_alive((await t.places(name))[0]["session"]))
    proxy.cut_off()
    await first.signalled()
    if not first.ended:
        first.finish("stop")
    await asyncio.sleep(3 * _COMMAND_TIMEOUT)
    async with t.measuring():
        proxy.reset()
        healed = now()
        t.within(2, (await candidate.started(2)).started - healed, "the next term")


async def _try_across_outage(t: Trial, env: dict[str, str]) -> None:
    name = t.name("lock")
    driver, proxy = await t.proxied(ttl=t.ttl, env=env, terminate_tls=True)
    witness = await driver.hold(t.name("lock", "witness"))
    t.background(t.keep_alive((await t.places(witness.span.resource))[0]["session"]))

    async def is_acquired() -> bool:
        if has_hold := bool(await t.tokens(name)):
            # Takes effect after the proxy's reset, and holds the retry back.
            asyncio.get_running_loop().call_soon(proxy.cut_off)
        return has_hold

    proxy.swallow_response(is_acquired)
    attempt = driver.send("lock", name=name, **{"try": True})
    await witness.signalled()
    witness.finish()
    # Lets a second attempt overtake the clean-up of the first.
    proxy.latency, proxy.delayed = 1, rb"/v1/session/(release|close|renew)"
    proxy.reset()
    await driver.wait(f"the start or end of {attempt}", lambda: attempt.works or attempt.result)
    for work in attempt.works:
        work.finish()
    await attempt.ends_with(None, "Unavailable", "Lost")
    await t.queued(name, 0)


@case(31, seconds=12)
async def try_across_loss(t: Trial) -> None:
    """A try-lock whose session is lost before the response arrives does not report its own first attempt as Busy."""
    await _try_across_outage(t, {})


@case(31, seconds=12)
async def try_across_suspension(t: Trial) -> None:
    """A try-lock whose session is suspended before the response arrives does not report its own first attempt as Busy."""
    await _try_across_outage(t, {"BATON_SESSION_GRACE": "60s"})


@case(32, seconds=15, cluster=ClusterOptions())
async def cluster_reset(t: Trial) -> None:
    """A config view and a leader observer reload after a cluster reset, whether the new revision is lower or higher."""
    name, prefix = t.name("election"), f"{DATA_PREFIX}{t.name('config')}/"
    driver, proxy = await t.proxied()
    config, observer = driver.send("config", prefix=prefix), driver.send("observe", name=name)

    async def put(key: str, value: str) -> None:
        fields = {"key": key, "value": value}
        await t.api.call("/v3/kv/put", {field: base64.b64encode(text.encode()).decode() for field, text in fields.items()})

    async def publish(state: str, padding: int) -> None:
        await put(prefix + state, "1")
        session = (await t.api.call("/v1/session/open", {"ttl_ms": LONG_TTL * 1000}))["session"]
        await t.api.call("/v1/session/acquire", {"session": session, "id": 1, "election": name, "value": state})
        for _ in range(padding):
            await put(f"{DATA_PREFIX}padding", "")
        await t.together("reconnect", partial(asyncio.sleep, 0))
        proxy.reset()
        await observer.wait(f"the leader {state!r}", lambda: any(e.fields.get("value") == state for e in observer.events("leader")))
        await config.wait(
            f"only the key {state!r}", lambda: any(e.fields["values"] == {state: "1"} for e in config.events("config"))
        )

    await publish("old", 50)
    for state, padding in (("lower", 0), ("higher", 100)):
        proxy.cut_off()
        await t.together("reset the cluster", t.cluster.reset)
        await publish(state, padding)


@case(34, seconds=3)
async def name_collision(t: Trial) -> None:
    """A waiter behind a key that is data fails with an error that names the key, and is no loss."""
    # The key must be new, or Acquire would refuse the wait at once.
    driver, name = await t.driver(), t.name("lock")
    key = f"{name}/setting"
    await t.api.call("/v3/kv/put", {"key": base64.b64encode(key.encode()).decode()})
    result = await driver.send("lock", name=name).done()
    expect(result.error != "Lost", f"the wait ended with {result}, which an application would retry")
    expect(result.error and key in result.message, f"the wait ended with {result}, which does not name {key}")
