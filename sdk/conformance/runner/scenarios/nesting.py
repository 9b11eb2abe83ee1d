"""Scenario 30: the loss of a lock, term, job or shard reaches the work that is nested in it."""

import asyncio

from ..api import Json
from ..case import case
from ..cluster import DATA_PREFIX
from ..driver import Command, Work
from ..trial import Trial
from ..waiting import Failure, expect
from .loss import VIGIL


def _command(t: Trial, op: str, suffix: str) -> Json:
    """Returns the fields of a command that runs one work item at a time."""
    commands: dict[str, Json] = {
        "lock": {"name": t.name("lock", suffix), "nests": True},
        "lead": {"name": t.name("election", suffix), "value": "driver"},
        "work": {"queue": t.name("queue", suffix), "concurrency": 1, "grace_ms": 1000},
        "shards": {"group": t.name("shards", suffix), "count": 1, "worker": "a", "address": "a:80"},
    }
    return commands[op]


async def _first_work(command: Command) -> Work:
    if queue := command.fields.get("queue"):
        await command.driver.push(queue, "job")
    return await command.started()


async def _lose(t: Trial, outer: Work, lock: str, *, forced: bool) -> None:
    """Force-releases `outer`, or revokes its session: a shard worker's, or that of the last entry in the wait queue of `lock`."""
    outer.span.evicted = True
    if not forced:
        t.log("revoking the session")
        # A shard worker of the Rust library has a session of its own.
        if group := outer.command.fields.get("group"):
            entries = (await t.api.call("/v1/shards/get", {"group": group}))["workers"]
        else:
            entries = await t.places(lock)
        await t.api.call("/v3/lease/revoke", {"ID": entries[-1]["session"]})
    elif queue := outer.command.fields.get("queue"):
        (claimed,) = (await t.api.call("/v1/queue/jobs", {"queue": queue, "state": "CLAIMED"}))["jobs"]
        await t.api.call("/v1/queue/cancel", {"queue": queue, "ids": [claimed["job"]["id"]]})
    elif group := outer.command.fields.get("group"):
        await t.api.call("/v1/shards/set", {"group": group, "config": {"drain_timeout_ms": 1000}})
        await t.api.call("/v1/shards/drain", {"group": group, "worker": "a"})
    else:
        await t.evict(outer)


async def _ends_lost(t: Trial, nested: Command) -> None:
    await nested.ends_with("Lost", *(["Cancelled"] if t.language.interrupts else []))


async def _waiter(t: Trial, outer: Work, name: str, *, forced: bool) -> None:
    rival = await t.rival(name)
    nested = outer.send("nest", name=name)
    await t.queued(name, 2)
    await _lose(t, outer, name, forced=forced)
    await _ends_lost(t, nested)
    await t.queued(name, 1)
    await rival.release()
    if not outer.ended:
        await outer.send("nest", name=name).ends_with("Lost")


async def _holder(t: Trial, outer: Work, name: str, *, forced: bool) -> None:
    inner = await outer.send("nest", run="lock", name=name).started()
    await _lose(t, outer, name, forced=forced)
    await inner.signalled()
    await inner.expect_lost("after the enclosing hold was lost")
    await inner.send("put", key=DATA_PREFIX + name, value="stale").ends_with("Lost")
    if not inner.ended:
        if forced:
            await asyncio.sleep(VIGIL)
            await t.expect_tokens(name, [inner.token], "while the nested block is still running")
        inner.finish()
    await _ends_lost(t, inner.command)
    await t.queued(name, 0)


async def _under(t: Trial, op: str, *, forced: bool) -> None:
    for nested in (_waiter, _holder):
        suffix = nested.__name__
        name = t.name("lock", f"inner{suffix}")
        # A worker learns of a cancelled job from a keepalive, which comes every third of the TTL.
        driver = await (t.driver(ttl=t.ttl) if op in ("work", "shards") else t.driver())
        outer = await _first_work(driver.send(op, **_command(t, op, suffix)))
        try:
            await nested(t, outer, name, forced=forced)
        except Failure as failure:
            raise Failure(f"nested {suffix[1:]} under `{op}`: {failure}") from None
        if outer.ended:
            t.notes.append(f"the library ends the work of `{op}` itself, by dropping its future")
        if op == "lock":
            # The driver has caught the inner error.
            await outer.leave("Lost")
        driver.process.close()


@case(30, quick=True, seconds=4)
async def lock_released(t: Trial) -> None:
    """The forced release of a lock fails its nested waiters and holds. A nested hold stays until its work ends."""
    await _under(t, "lock", forced=True)


@case(30, quick=True)
async def lock_session_lost(t: Trial) -> None:
    """After a session loss, the waiters and holds nested in a lock fail with Lost, and do not rejoin with a new session."""
    await _under(t, "lock", forced=False)


@case(30, seconds=20)
async def term_job_or_shard_released(t: Trial) -> None:
    """A deposed leader's, a cancelled job's and a revoked shard's nested waiters and holds fail with Lost."""
    for op in ("lead", "work", "shards"):
        await _under(t, op, forced=True)


@case(30, seconds=10)
async def term_job_or_shard_session_lost(t: Trial) -> None:
    """After a session loss, the waiters and holds nested in a term, a job or a shard fail with Lost."""
    for op in ("lead", "work", "shards"):
        await _under(t, op, forced=False)


@case(30, seconds=5)
async def loops_inside_a_lost_hold(t: Trial) -> None:
    """A candidate, worker or shard worker that runs inside a lost lock ends with Lost instead of continuing."""
    driver = await t.driver()
    for op in ("lead", "work", "shards"):
        for forced in (True, False):
            suffix = f"{op}-{forced}"
            outer = await driver.hold(t.name("lock", suffix), nests=True)
            inner = await _first_work(outer.send("nest", run=op, **_command(t, op, suffix)))
            await _lose(t, outer, outer.span.resource, forced=forced)
            await inner.signalled()
            if not inner.ended:
                inner.finish("stop")
            await _ends_lost(t, inner.command)
            expect(len(inner.command.works) == 1, f"`{op}` started new work inside a lost lock")
            await outer.leave("Lost")
