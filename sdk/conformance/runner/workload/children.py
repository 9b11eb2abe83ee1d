"""Child work, which a holder starts beside its own and which stops only at the hold's signal. It counts as part of the hold.

No SDK can promise that such work has *stopped* when a successor starts. It can promise an order: the signal fires before the client
gives the hold up, and the client never gives up a hold that the application has not released. Only an expiry can overtake that
order, and the hold history tells the two apart, so a slow machine cannot cause a violation.
"""

import asyncio
from collections import defaultdict

from ..driver import Work
from ..history import Span
from ..waiting import now
from .app import App, Client
from .claims import Claim, require

#: The ends of a hold that its client causes, by their names in the hold history.
_GIVEN_UP = ("RELEASED", "REVOKED")


def judge_unsignalled(hold: Span, successor: Span, end: str) -> None:
    """Judges child work that had no signal after `successor` had started. `end` is the hold's end in the hold history."""
    problem = f"overlap: the child work of {hold} had no signal after {successor} had started on {hold.resource}"
    require(end not in _GIVEN_UP or hold.evicted, Claim.CHILDREN, problem, [(successor.started, f"{successor} starts")])


def judge_unreleased(hold: Span, end: str, *, read_at: float, grace: float) -> None:
    """Judges a bare hold whose work is still running. The hold history had the end `end` by the time `read_at`."""
    # The client releases a hold whose suspension has outlasted the grace period.
    if grace and read_at - hold.requested >= grace:
        return
    problem = f"close() gave up {hold.resource} while the child work of {hold} was running"
    require(end not in _GIVEN_UP, Claim.UNRELEASED, problem, [(read_at, f"the hold history has the end {end}")])


async def require_replaced(term: Work, next_term: Work) -> None:
    """Requires a run of a leader's callback to be over once its candidate has begun another, even with the same token."""
    evidence = [(term.started, f"work {term.number} starts"), (next_term.started, f"work {next_term.number} starts")]
    problem = f"an earlier run of {term.span} went on beside the next one on {term.span.resource}"
    require(await term.has_signal(), Claim.CHILDREN, f"overlap: {problem}, without a signal", evidence)
    require(not await term.is_safe(), Claim.CHILDREN, f"overlap: {problem}, and passed a check", evidence)


class Children:
    def __init__(self, app: App) -> None:
        self._app = app
        #: By resource, the blocks and terms whose child work has not yet been seen to stop.
        self._running: dict[str, dict[Work, Client]] = defaultdict(dict)

    def add(self, client: Client, work: Work) -> None:
        """Starts the child work of a block or a term, and lets the child work of earlier holders take a step."""
        running = self._running[work.span.resource]
        for earlier in [each for each in running if each.token <= work.token]:
            if not (owner := running.pop(earlier)).is_killed:
                self._app.spawn(self._step(earlier, work), owner)
        if client.language.signals_children:
            running[work] = client

    async def _step(self, work: Work, successor: Work) -> None:
        if work.command is successor.command:
            await require_replaced(work, successor)
        elif await work.has_signal():
            # In the history, a successful check overlaps with the successor.
            await work.is_safe()
        else:
            judge_unsignalled(work.span, successor.span, await self._app.trial.end_of(work.span))


async def hold_bare_until_closed(app: App, client: Client, is_ready: asyncio.Event) -> None:
    """Acquires a lock or a leadership outside any block, and keeps its child work running into the client's shutdown."""
    driver, rng = client.driver, app.settings.random(f"bare {client.driver.name}")
    kind = rng.choice(("lock", "election"))
    fields = {"election": True, "value": driver.name} if kind == "election" else {}
    command = driver.send("acquire", name=f"{kind}.bare.{driver.name}", watch=True, **fields)
    await command.done()
    is_ready.set()
    app.judge_result(client, command)
    if not command.works:
        return
    work = command.works[0]
    # Most child work is slower to stop than close() is willing to wait, unless it waits for its whole timeout.
    is_prompt = rng.random() < 0.3 or client.language.awaits_work
    await app.until(f"the shutdown of {driver.name}", lambda: client.is_closed or (is_prompt and work.signal))
    end = await app.trial.end_of(work.span)
    judge_unreleased(work.span, end, read_at=now(), grace=client.grace)
    require(await work.has_signal(), Claim.UNRELEASED, f"close() did not signal {work.span} on {work.span.resource}")
    await work.send("release").done()
