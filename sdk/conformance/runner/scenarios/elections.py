"""Scenario 19: leader election."""

import asyncio

from ..case import case
from ..cluster import MEMBERS
from ..history import regression
from ..trial import Trial
from ..waiting import expect
from .loss import VIGIL


@case(19, quick=True, seconds=2)
async def leadership(t: Trial) -> None:
    """A deposed leader campaigns again only after its work has ended, and closing the client hands over within 1 s."""
    name = t.name("election")
    driver = await t.driver()
    candidate = driver.send("lead", name=name, value="driver")
    first = await candidate.started()
    await t.evict(first)
    if (await first.signalled()).fields.get("ended"):
        t.notes.append("the library ends the work itself, by dropping its future")
    else:
        await asyncio.sleep(VIGIL)
        await t.expect_tokens(name, [], "while the deposed leader's work is still running")
        expect(len(candidate.works) == 1, "a second term began while the work of the first was running")
        first.finish("stop")
    second = await candidate.started(2)

    rival = await t.rival(name)
    await second.expect_safe("in the second term")
    async with t.measuring():
        closing = driver.send("close")
        if not (await second.signalled()).fields.get("ended"):
            await asyncio.sleep(0.2)
            expect(not rival.span, "closing the client handed the leadership over while the leader's work was running")
            ended = second.finish("stop").sent
        else:
            ended = closing.sent
        t.within(1, (await rival.granted()).started - ended, "the handover")
    await closing.ends_with(None)
    await candidate.done()


@case(19, seconds=5)
async def observer(t: Trial) -> None:
    """An observer never goes back a term and ends up with the current leader, although it keeps changing members."""
    name = t.name("election")
    proxies = [t.closed_port(member=member) for member in MEMBERS]
    for proxy in proxies:
        await proxy.listen()
    driver = await t.driver(via=[proxy.port for proxy in proxies])
    observing = driver.send("observe", name=name)

    def terms() -> list[int]:
        return [int(event.fields["token"]) for event in observing.events("leader") if event.fields.get("token")]

    async def seen(term: int) -> None:
        await observing.wait(f"term {term}", lambda: term in terms())

    leader = await t.rival(name)
    await seen(leader.token)
    for proxy in 2 * proxies:
        # News of some terms is delayed in one proxy, and arrives late or never.
        proxy.cut_off()
        for _ in range(3):
            successor = await t.rival(name)
            await leader.release()
            leader = successor
        proxy.resume()
        await proxy.restart(downtime=0.3)
        await seen(leader.token)
    problem = regression(terms())
    expect(not problem, str(problem))
    value = observing.events("leader")[-1].fields.get("value")
    expect(value == "rival", f"the observer reports the leader's value as {value!r}")
