"""Scenario 43: an application's work ends before its hold passes on. Scenario 29 has the part of `close()`."""

import asyncio
import base64

from ..api import Json
from ..case import case
from ..cluster import DATA_PREFIX
from ..driver import Command, Driver
from ..trial import Trial
from ..waiting import expect, until
from .loss import VIGIL

#: The session TTL of cases that wait for a stop margin, which is at least a tenth of the TTL.
MARGIN_TTL = 30
_STOP_MARGIN = MARGIN_TTL / 10


@case(43, quick=True, seconds=3)
async def callback_ends(t: Trial) -> None:
    """When a lock block or a leader's callback returns or fails, its signal fires and check() fails before a successor starts."""
    driver = await t.driver(ttl=MARGIN_TTL)
    for op, kind in (("lock", "lock"), ("lead", "election")):
        for outcome in ("ok", "fail"):
            name = t.name(kind, outcome)
            work = await driver.send(op, name=name, value="driver").started()
            rival = await t.rival(name)
            expect(not await work.has_signal(), f"{work.span} had a signal while it was running")
            work.finish(outcome)
            await rival.granted()
            await work.expect_over(f"after `{op}` had ended with `{outcome}` and the rival had started")


@case(43, seconds=3)
async def failed_leader(t: Trial) -> None:
    """The child work of a leader whose callback has failed gets one stop margin before a successor starts."""
    if t.language.awaits_work:
        t.notes.append("waits for the child work itself, which the library's tests cover")
        return
    name = t.name("election")
    term = await (await t.driver(ttl=MARGIN_TTL)).send("lead", name=name, value="driver").started()
    rival = await t.rival(name)
    failed = term.finish("fail").sent
    given = (await rival.granted()).started - failed
    expect(given > _STOP_MARGIN - 0.1, f"the rival led {given:.3f} s into a stop margin of {_STOP_MARGIN} s")


@case(43, seconds=8)
async def callback_runs_again(t: Trial) -> None:
    """A leader's callback that runs again with the same token has a new handle, and the earlier one stays signalled."""
    driver, proxy = await t.proxied(ttl=MARGIN_TTL, env={"BATON_SESSION_GRACE": "60s", "BATON_COMMAND_TIMEOUT": "5s"})
    candidate = driver.send("lead", name=t.name("election"), value="driver")
    first = await candidate.started()
    proxy.cut_off()
    await first.send("put", key=DATA_PREFIX + t.name("key"), value="outage").ends_with("Unavailable", "OutcomeUnknown")
    proxy.reset()
    first.finish("rethrow")
    second = await candidate.started(2)
    expect(second.token == first.token, f"the term continued with token {second.token} instead of {first.token}")
    await first.expect_over("during the next run")
    await second.expect_safe("in the second run")
    expect(not await second.has_signal(), "the second run began with a fired signal")


async def _candidate(driver: Driver, name: str) -> Command:
    command = driver.send("candidate", name=name, value="driver")
    await command.ends_with(None)
    return command


async def _called(candidate: Command, event: str) -> bool:
    """Waits for a call of the listener, and returns whether that call waits for `finish`."""
    await candidate.driver.wait(f"the listener's `{event}` of {candidate}", lambda: candidate.events(event))
    return not candidate.events(event)[0].fields.get("ended")


@case(43, seconds=5)
async def candidate_outlives_an_error(t: Trial) -> None:
    """An error that ends a foreground campaign only delays a background candidate, and health() reports it meanwhile."""
    name = t.name("election")
    key = f"{name}/setting"
    request = {"key": base64.b64encode(key.encode()).decode()}
    await t.api.call("/v3/kv/put", request)
    driver = await t.driver()
    result = await driver.send("acquire", name=name, election=True, value="driver").done()
    expect(result.error and key in result.message, f"the foreground campaign ended with {result}, which does not name {key}")
    candidate = await _candidate(driver, name)

    async def reports_key() -> bool:
        return key in (await driver.send("health").done()).message

    async def is_healthy() -> bool:
        return not (await driver.send("health").done()).error

    await until(f"health() to name {key}", reports_key)
    await t.api.call("/v3/kv/deleterange", request)
    if await _called(candidate, "started"):
        candidate.works[0].finish()
    await candidate.works[0].expect_safe("after the error had ended")
    await until("health() to recover", is_healthy)


@case(43, seconds=3)
async def listeners(t: Trial) -> None:
    """A listener's stop does not overtake its slow start, and no slow listener delays that of another candidate."""
    driver = await t.driver()
    slow = await _candidate(driver, t.name("election", "slow"))
    if not await _called(slow, "started"):
        t.notes.append("a listener cannot wait, so it cannot be slow")
        return
    await t.evict(slow.works[0])
    await until("the signal of a term whose listener is starting", slow.works[0].has_signal)

    other = await _candidate(driver, t.name("election", "other"))
    await _called(other, "started")
    other.works[0].finish()
    await t.evict(other.works[0])
    await _called(other, "stopped")
    await asyncio.sleep(VIGIL)
    expect(not slow.events("stopped") and len(slow.works) == 1, "the listener was called again before its start had returned")
    slow.works[0].finish()
    await _called(slow, "stopped")


@case(43, quick=True)
async def candidate_names_the_leader(t: Trial) -> None:
    """A candidate tells who leads. It names itself exactly while it leads, also inside its listener."""
    if t.language.grpc:
        t.notes.append("a latch names no leader")
        return
    name = t.name("election")
    driver, predecessor = await t.driver(), await t.rival(name)
    candidate = await _candidate(driver, name)

    async def view() -> Json:
        return (await driver.send("leader", target=candidate.id).ends_with(None)).fields

    async def follows(token: int) -> bool:
        seen = await view()
        expect(not seen["leads"] and seen.get("value") != "driver", f"a candidate that does not lead reports {seen}")
        return (seen.get("token"), seen.get("value")) == (str(token), "rival")

    await until("the candidate to name its predecessor", lambda: follows(predecessor.token))
    await t.queued(name, 2)
    await predecessor.release()
    is_waiting = await _called(candidate, "started")
    term, seen = candidate.works[0], await view()
    is_named = (seen.get("token"), seen.get("value")) == (str(term.token), "driver")
    expect(seen["leads"] and is_named, f"{term.span} reports {seen} at the start of its term")
    if is_waiting:
        term.finish()

    successor = await t.rival(name)
    await t.evict(term)
    is_waiting = await _called(candidate, "stopped")
    await follows(successor.token)
    if is_waiting:
        term.finish()
    await until("the candidate to name its successor", lambda: follows(successor.token))


@case(43, quick=True)
async def released_by_another(t: Trial) -> None:
    """If another thread or task releases the lock of a running block, the block is signalled before a successor starts."""
    name = t.name("lock")
    work = await (await t.driver()).hold(name)
    rival = await t.rival(name)
    work.send("release")
    await rival.granted()
    await work.expect_over("after another thread had released its lock")
    await work.signalled()


@case(43)
async def another_limit(t: Trial) -> None:
    """A client that opens a semaphore with another limit than the stored one logs a warning, once."""
    if t.language.grpc:
        t.notes.append("the library logs only through the application's subscriber")
        return
    name = t.name("semaphore")
    driver = await t.driver()

    async def warnings() -> int:
        return sum(name in line for line in driver.process.log.read_text().splitlines())

    first = await driver.hold(name, limit=10)
    for _ in range(3):
        await (await driver.hold(name, limit=1)).leave()
    await first.leave()
    await until(f"a warning that names {name}", warnings)
    expect(await warnings() == 1, f"the client repeated its warning; see {driver.process.log}")
