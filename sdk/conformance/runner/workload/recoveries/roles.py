"""The leaders, holders and handlers, each of which repeats its routine."""

import asyncio
import itertools
import math
from collections.abc import Sequence

from ...cluster import DATA_PREFIX
from ...driver import Command, Work
from ...waiting import now
from ..app import TICK, App, Client
from ..children import require_replaced
from .oracle import OUTAGE_ERRORS, judge_call, judge_incarnation, judge_term
from .plan import Routine, Step, Timeouts

#: The queue of the pushes, which has no worker.
_SINK = "queue.sink"
_LOCK_TIMEOUT_MS = 300


class Role:
    """One client's loop on the election, lock or queue `name`."""

    def __init__(
        self, app: App, restores: Sequence[float], client: Client, timeouts: Timeouts, name: str, routine: Routine
    ) -> None:
        self.client = client
        self.name = name
        #: When the last successful check of the work was sent, and the last successful step.
        self.valid_at = self.stepped_at = -math.inf
        #: When the hold of the last successful check began.
        self.acquired_at = -math.inf
        #: When the last restored cluster stopped delaying holds.
        self.delayed_until = -math.inf
        self._app = app
        self._restores = restores
        self._timeouts = timeouts
        self._routine = routine
        self._rng = app.settings.random(f"pauses {client.driver.name} {name}")
        app.trial.log(f"{client.driver.name} has {routine} for {name}")

    async def lead(self) -> None:
        works = self._start_loop("lead", name=self.name, value=self.client.driver.name)
        previous: Work | None = None
        while True:
            work = await works.get()
            if previous and previous.token != work.token and all(work.started < at for at in self._restores):
                # The runner renews every session, but a stalled machine can make it too late.
                has_expired = await self._app.trial.end_of(previous.span) == "EXPIRED"
                judge_term(previous.span, work.span, self._timeouts.grace, has_expired=has_expired)
            if previous and self.client.language.signals_children:
                await require_replaced(previous, work)
            previous = work
            await self._perform(work)

    async def hold(self) -> None:
        # Rust's block form has no try-lock, and a timeout of 0 is too short for a slow cluster.
        limit = {"timeout_ms": 1000 * self._timeouts.command} if self.client.language.grpc else {"try": True}
        while True:
            in_background = self._rng.random() < 0.5
            command = self.client.driver.send(
                "lock", name=self._private("outer"), nests=True, background_release=in_background, **limit
            )
            await self._await_start(command)
            for work in command.works:
                await self._perform(work)
            await command.done()
            if not command.works:
                judge_call(command, self.delayed_until)
                await self._pause()

    async def handle(self) -> None:
        api = self._app.trial.api
        await api.call("/v1/queue/policy", {"queue": self.name, "policy": {"backoff_ms": 200, "backoff_max_ms": 200}})
        await api.call("/v1/queue/push", {"queue": self.name, "text": "job"})
        works = self._start_loop("work", queue=self.name, concurrency=1, grace_ms=1000)
        while True:
            await self._perform(await works.get())

    def _start_loop(self, op: str, **fields: object) -> asyncio.Queue[Work]:
        works: asyncio.Queue[Work] = asyncio.Queue()
        command = self.client.driver.send(op, **fields)
        command.on_start = works.put_nowait
        self.client.loops.append(command)
        return works

    async def _perform(self, work: Work) -> None:
        """Repeats the routine until the hold is lost or an error escapes."""
        steps, outcome = itertools.cycle(self._routine.steps), None
        while not outcome and await self._is_valid(work):
            error = await self._step(work, next(steps))
            # The loss of only a nested lock is the application's own error, which may end a campaign.
            if error in OUTAGE_ERRORS or (error == "Lost" and not await self._is_valid(work)):
                outcome = self._routine.on_error
            if not outcome:
                await self._pause()
        if not work.ended:
            # A check can fail before the signal has fired, and a `nest` can swallow the signal.
            work.finish(outcome or (self._routine.on_signal if work.signal else "stop"))

    async def _is_valid(self, work: Work) -> bool:
        sent = now()
        if work.signal or not await work.is_safe():
            return False
        self.valid_at, self.acquired_at = sent, work.span.started
        for restored_at in self._restores:
            judge_incarnation(work.span, restored_at, self._timeouts.ttl)
        return True

    async def _step(self, work: Work, step: Step) -> str | None:
        """Returns the step's error."""
        if step == Step.IDLE:
            self.stepped_at = now()
            return None
        if step == Step.WRITE:
            command = work.send("put", key=f"{DATA_PREFIX}{self.name}", value=str(work.span))
        elif step == Step.PUSH:
            command = work.send("nest", run="push", queue=_SINK, payload="job", key=self.name)
        else:
            limit = {"timeout_ms": _LOCK_TIMEOUT_MS} if step == Step.LOCK else {"try": True}
            command = work.send("nest", run="lock", name=self._private("inner"), **limit)
        await self._await_start(command)
        for inner in command.works:
            while step == Step.KEEP_LOCK and not inner.signal and await self._is_valid(work):
                self.stepped_at = self.valid_at
                await self._pause()
            if not inner.ended:
                inner.finish()
        error = (await command.done()).error
        judge_call(command, self.delayed_until)
        if not error:
            self.stepped_at = command.sent
        return error

    async def _await_start(self, command: Command) -> None:
        await self.client.driver.wait(f"the start or end of {command}", lambda: command.works or command.result)

    def _private(self, purpose: str) -> str:
        """Returns a lock that only this role takes."""
        return f"lock.{purpose}.{self.name}.{self.client.driver.name}"

    async def _pause(self) -> None:
        await asyncio.sleep(self._rng.uniform(TICK, 3 * TICK))
