"""One run, from the start of the clients to the verdict."""

import asyncio
import base64
import math
from collections.abc import Callable, Mapping, Sequence

from ...cluster import MEMBERS
from ...languages import Language
from ...trial import Trial
from ...waiting import PATIENCE, now
from ..app import TICK, App, Client
from ..claims import Claim, require
from ..settings import Settings
from . import faults
from .oracle import RESTORE_WAIT, judge_exclusion, judge_idle
from .plan import Ending, Timeouts, draw_routine, draw_timeouts
from .roles import Role

#: The outages before the restores, for each unit of `Settings.scale`.
_OUTAGES = 2
#: The restores of the same backup. Each one loses the tokens of the cluster before it.
_RESTORES = 2
#: The elections in which a client is the only candidate.
_OWN_ELECTIONS = 3
_SHARED_ELECTION = "election.shared"
#: Exists while a restored cluster delays all holds.
_WAIT_KEY = base64.b64encode(b"baton.recovery/").decode()


class RecoveryRun:
    def __init__(self, trial: Trial, settings: Settings, languages: Sequence[Language]) -> None:
        self._app = App(trial, settings)
        self._languages = languages
        self._timeouts: dict[Client, Timeouts] = {}
        self._roles: list[Role] = []
        #: The times at which the clients moved to a restored cluster.
        self._restores: list[float] = []

    async def perform(self) -> str:
        """Raises the first violation, or returns a summary."""
        app = self._app
        await app.run(self._phases())
        terms = [work for client in app.clients for work in client.driver.works if work.command.fields["op"] == "lead"]
        resumed = len(terms) - len({(term.span.resource, term.token) for term in terms})
        return f"{len(app.trial.spans)} holds, {len(terms)} terms ({resumed} resumed), {len(app.clients)} clients"

    async def _phases(self) -> None:
        app, rng = self._app, self._app.settings.random("outages")
        await app.trial.api.call("/v1/history/keep", {"count": 100_000})
        starts = (self._start_client(language, has_long_grace=each) for language in self._languages for each in (True, False))
        for client, timeouts in await asyncio.gather(*starts):
            self._join(client, timeouts)
        app.spawn(app.supervise())
        app.spawn(app.measure_writes())
        renewals = app.spawn(faults.renew_sessions(app.trial.api))
        await app.until("work on every resource", lambda: not self._idle(lambda role: role.stepped_at > 0))
        for _ in range(_OUTAGES * app.settings.scale):
            await self._await_recovery(await faults.inflict_outage(app, self._timeouts, rng))
        backup = await app.trial.cluster.back_up(app.trial.directory)
        renewals.cancel()
        for _ in range(_RESTORES):
            self._delay_holds_until(math.inf)
            await faults.restore_cluster(app, backup, rng)
            self._restores.append(now())
            await asyncio.gather(self._await_end_of_wait(), self._await_work(lambda role: role.acquired_at, {}, wait=RESTORE_WAIT))
        await self._await_all_candidates()
        judge_exclusion(app.trial.spans)

    async def _start_client(self, language: Language, *, has_long_grace: bool) -> tuple[Client, Timeouts]:
        trial = self._app.trial
        rng = self._app.settings.random(f"client {language.name} {has_long_grace}")
        timeouts = draw_timeouts(rng, has_long_grace=has_long_grace)
        proxies = [trial.closed_port(member=member) for member in rng.sample(MEMBERS, len(MEMBERS))]
        ports = [proxy.port for proxy in proxies]
        driver = await trial.spawn(ttl=timeouts.ttl, via=ports, env=timeouts.environment, language=language)
        for proxy in proxies:
            await proxy.listen()
        # Only a client that has reached the cluster must outlive an outage, and a cold one can time out.
        deadline = now() + PATIENCE
        while (result := await (command := driver.send("acquire", name=f"lock.{driver.name}")).done()).error:
            require(now() < deadline, Claim.PROGRESS, f"{command} ended with {result}")
        await command.works[0].send("release").done()
        return Client(language, driver, proxies=proxies), timeouts

    def _join(self, client: Client, timeouts: Timeouts) -> None:
        app, own = self._app, client.driver.name
        rng = app.settings.random(f"routines {own}")
        app.clients.append(client)
        self._timeouts[client] = timeouts
        app.spawn(app.measure(client))
        elections = [_SHARED_ELECTION, *(f"election.{own}.{index}" for index in range(_OWN_ELECTIONS))]
        for name, loop in {**dict.fromkeys(elections, Role.lead), f"lock.{own}": Role.hold, f"queue.{own}": Role.handle}.items():
            routine = draw_routine(rng, is_job=loop is Role.handle)
            self._roles.append(Role(app, self._restores, client, timeouts, name, routine))
            app.spawn(loop(self._roles[-1]))

    def _idle(self, is_working: Callable[[Role], object]) -> list[Role]:
        """Returns the roles on whose resource no client works."""
        served = {role.name for role in self._roles if is_working(role)}
        return [role for role in self._roles if role.name not in served]

    def _delay_holds_until(self, time: float) -> None:
        for role in self._roles:
            role.delayed_until = time

    async def _await_end_of_wait(self) -> None:
        while (await self._app.trial.api.call("/v3/kv/range", {"key": _WAIT_KEY})).get("kvs"):
            await asyncio.sleep(TICK)
        self._delay_holds_until(now())

    async def _await_recovery(self, delays: Mapping[Client, float]) -> None:
        """Requires valid work while responses are slow, and then successful steps at full speed."""
        since = now()
        await self._await_work(lambda role: role.valid_at, delays)
        self._app.trial.log(f"fault: full speed after {now() - since:.2f} s")
        for client in delays:
            faults.slow_down(client, Ending.AT_ONCE, 0)
        await self._await_work(lambda role: role.stepped_at, {})

    async def _await_work(self, worked_at: Callable[[Role], float], delays: Mapping[Client, float], wait: float = 0) -> None:
        app, since = self._app, now()
        while idle := self._idle(lambda role: worked_at(role) > since):
            tolerance = min(app.tolerance(since), PATIENCE)
            for name in dict.fromkeys(role.name for role in idle):
                delay = max(delays.get(role.client, 0) for role in idle if role.name == name)
                judge_idle(name, now() - since, delay=delay, tolerance=tolerance, wait=wait)
            await asyncio.sleep(TICK)

    async def _await_all_candidates(self) -> None:
        """A candidate that is stuck outside the wait queue would go unnoticed while another one leads."""
        app, deadline = self._app, now() + PATIENCE
        while missing := {client.driver.name for client in app.clients} - {
            place.get("value") for place in await app.trial.places(_SHARED_ELECTION)
        }:
            require(now() < deadline, Claim.CAMPAIGN, f"{_SHARED_ELECTION} lacks the candidates {sorted(missing)}")
            await asyncio.sleep(TICK)
