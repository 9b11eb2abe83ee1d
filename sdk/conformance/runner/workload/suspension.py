"""The application's part in a suspension, and the claims about it."""

import asyncio
import contextlib
import random

from ..api import Refused
from ..cluster import DATA_PREFIX
from ..driver import Work
from ..rival import Rival
from ..waiting import now
from .app import TICK, App, Client
from .claims import Claim, require


async def ride_out(app: App, client: Client, work: Work, rng: random.Random) -> bool:
    """Handles the signal of a lock or a term, if it has one. Returns whether the hold has resumed."""
    # A close signals a leader whose hold is still valid.
    if not work.signal or work.ended or client.is_closing or app.settings.is_strict:
        return False
    evidence = [(work.started, f"{work.span} starts"), (work.signal.received, "it is signalled")]

    async def require_invalid() -> None:
        for op, fields in (("check", {}), ("put", {"key": f"{DATA_PREFIX}signalled", "value": str(work.span)})):
            result = await work.send(op, **fields).done()
            problem = f"`{op}` of {work.span} ended with {result} after the signal"
            require(result.error in ("Lost", "Closed"), Claim.SUSPENSION, problem, evidence)

    await require_invalid()
    if not client.resumes:
        return False
    if rng.random() < 0.3:
        # The hold must stay invalid even after the session has been renewed.
        await app.write()
        await asyncio.sleep(1)
        await require_invalid()
    if rng.random() < 0.2:
        # The hold may have ended with its session.
        with contextlib.suppress(Refused):
            await app.trial.evict(work)
    if not await work.resume():
        return False
    require(client.driver.has_grace, Claim.SUSPENSION, f"{work.span} has resumed without a grace period", evidence)
    require(not work.span.evicted, Claim.SUSPENSION, f"{work.span} has resumed after a forced release", evidence)
    # In the history, this check overlaps with any holder in between.
    await app.confirm(work)
    return True


class Tenure:
    """A bare hold that a client keeps throughout a fault, with a rival waiting behind it."""

    def __init__(self, app: App, client: Client, rng: random.Random) -> None:
        self._app = app
        self._client = client
        self._rng = rng

    async def begin(self, number: int, is_over: asyncio.Event) -> asyncio.Task[None]:
        """Acquires the hold, and returns the task that keeps it until `is_over`."""
        driver, kind = self._client.driver, self._rng.choice(("lock", "election"))
        name = f"{kind}.tenure.{driver.name}.{number}"
        fields = {"election": True, "value": driver.name} if kind == "election" else {}
        while True:
            command = driver.send("acquire", name=name, watch=True, **fields)
            # A stalled machine can cost the session at any time.
            if not (await command.ends_with(None, "Lost")).error:
                return self._app.spawn(self._keep(command.works[0], await self._app.trial.rival(name), is_over))

    async def _keep(self, work: Work, rival: Rival, is_over: asyncio.Event) -> None:
        # check() reads the clock, so it would hide a signal that does not fire by itself.
        only_watches = self._rng.random() < 0.5
        while True:
            while not work.signal and not is_over.is_set():
                if not only_watches:
                    await self._app.confirm(work)
                await asyncio.sleep(TICK)
            self._judge_notice(work, rival)
            if not await ride_out(self._app, self._client, work, self._rng):
                break
        await work.send("release").done()
        await rival.release()

    def _judge_notice(self, work: Work, rival: Rival) -> None:
        if not rival.span:
            return
        told, succeeded = work.signal.received if work.signal else now(), rival.span.started
        # The signal is due a tenth of the TTL earlier, which serves as the slack.
        tolerance = self._client.delays.between(succeeded - self._app.settings.ttl / 10, told)
        problem = f"{work.span} had no signal for {told - succeeded:.2f} s after {rival.span} had started"
        require(told - succeeded <= tolerance, Claim.SUSPENSION, problem, [(succeeded, f"the rival gets {work.span.resource}")])
