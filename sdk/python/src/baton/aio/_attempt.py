"""One attempt at a job: from its claim to the delivery of its outcome."""

import asyncio
import math
from typing import TYPE_CHECKING

from .._core import wire
from .._core.log import log
from .._core.timing import Interrupted, Signal, now, uncancellable, wait_any
from .._core.transport import Request, request_id
from .._core.wire import Json
from ..errors import BatonError, Lost, Postpone
from ..hooks import Operation, Outcome
from . import _outcome
from ._job import Job
from ._outcome import Verdict
from ._unfinished import check_result

if TYPE_CHECKING:
    from ._worker import Worker

# A job that waits longer for a blocked event loop is returned. The server's time limit runs from the claim.
_START_TIMEOUT = 1.0
# Timeout of the check for an extended time limit, and the least time left that counts as an extension.
_EXTENSION_TIMEOUT = 1.0
# A handler counts as hung this long after its time limit or the cancellation of its job.
_HUNG_AFTER = 2.0
# Time for the task that waits for an abandoned thread or process to end.
_DETACH_TIMEOUT = 0.1


class Attempt:
    """Occupies one slot until the outcome is delivered and the handler has ended, or until the handler is hung."""

    def __init__(self, worker: Worker, job: Job) -> None:
        self.job = job
        self.isolated = bool(job._message.get("isolated"))
        # Fires when the handler starts, or the job is given up without running.
        self.admitted = Signal()
        # Fires when the outcome has been reported, or no longer counts. The handler may still run.
        self.settled = Signal()
        # Fires when a stopping worker no longer waits for the hung handler.
        self.dropped = Signal()
        self._worker = worker
        self._engine = worker._engine()
        self._claim = job._claim
        self._name = f"job {job.id} of queue {job.queue!r}"
        # The server takes a worker's limit of 1 for a permanent failure, which would override the job's own limit.
        self._max_attempts: int = worker._max_attempts and (job.max_attempts or worker._max_attempts)
        # The server resolves the limit from the job, worker and policy, and enforces it too.
        self._limit: float = job._message.get("time_limit_ms", 0) / 1000 or math.inf
        self._overdue = Lost(f"the job exceeded its time limit of {self._limit:g} s", "TIME_LIMIT")
        # Without a limit, a suspect runs alone until it ends.
        self._isolation: float = job._message.get("isolation_ms", math.inf) / 1000
        self._is_exclusive = bool(job._message.get("exclusive"))
        # The time of the claim, or of a suspect's start.
        self._started = now()
        self._handler: asyncio.Task[Verdict] | None = None
        self._handler_ended = math.inf
        self._is_signalled = False
        self._hang_timer: asyncio.TimerHandle | None = None

    async def run(self) -> None:
        job, queue, observers = self.job, self.job.queue, self._engine.observers
        end = observers.start(Operation("job", "queue", queue, job.token, job.id)) if observers.hooks else None
        result: tuple[Outcome, BaseException | None] = "cancelled", None
        try:
            verdict = await self._handle() if await self._admit() else Verdict("return", self._claim.error())
            self.admitted._set()
            self._claim.end_run()
            self._claim.end()
            await self._claim.await_listeners()
            result = await self._settle(verdict)
        finally:
            self.admitted._set()
            self.settled._set()
            if end:
                end(*result)
            await self._join_handler()
            if self._hang_timer:
                self._hang_timer.cancel()
            # A session that is presumed lost is revoked once it has no claims.
            self._claim.session.remove_claim(queue, job.id, job.token)

    def _watch_for_hang(self) -> None:
        # A child process is killed instead.
        if not self._hang_timer and not self._worker._pool:
            self._hang_timer = asyncio.get_running_loop().call_later(_HUNG_AFTER, self._give_up_slot)

    def _give_up_slot(self) -> None:
        if self._handler and not self._handler.done():
            log.warning("the handler of %s is hung, and no longer counts towards the concurrency", self._name)
            self.settled._set()
            self._worker._add_hung(self)

    async def wait_out_isolation(self) -> None:
        """Waits until an admitted suspect has ended, or a job of its worker has run for the isolation time."""
        running = (each._started for each in self._worker._attempts if not each.settled.is_set())
        await wait_any(min(running, default=0) + self._isolation, self.settled, self._worker._stopping)

    def _may_start(self) -> bool:
        return not self._worker._stopping.is_set() and not self._claim.error()

    async def _admit(self) -> bool:
        """Waits until the handler may start. Returns False if the job must be returned instead."""
        if not self.isolated:
            return True
        until = (self._worker._stopping, self._claim.lost)
        for other in self._worker._attempts.copy():
            limit = math.inf if self._is_exclusive or other._is_exclusive else self._isolation
            if other is not self and not await wait_any(other._started + limit, other.settled, *until):
                break
        if not self._may_start():
            return False
        log.info("%s is suspected of crashing its workers", self._name)
        try:
            await self._worker._deliver("/v1/queue/start", self.job._identity(), {}, *until)
        except Interrupted:
            return False
        except Lost as error:
            self._claim.lose(error)
            return False
        except BatonError as error:
            self._worker._report(error, queue=self.job.queue)
            return False
        self._started = now()
        return True

    async def _handle(self) -> Verdict:
        """Runs the handler until it ends, exceeds its time limit or is abandoned."""
        worker, claim = self._worker, self._claim
        with self._engine.handling(worker, self._name, claim):
            self._handler = handler = asyncio.ensure_future(self._engine.pacer.run(self._call))
            try:
                if not await self._supervise(handler):
                    return self._time_out()
            except asyncio.CancelledError:
                self._signal()
                await self._join_handler()
                raise
        if not handler.done():
            log.warning("returning %s: the worker has given up waiting for its handler", self._name)
            self.job._abandoned._set()
            return Verdict("return", claim.error())
        raised = asyncio.CancelledError() if handler.cancelled() else handler.exception()
        verdict = handler.result() if raised is None else Verdict("fail", raised)
        # The server fences an acknowledgement against the claim, but not against the holds that enclose the worker.
        if worker._enclosure.loss():
            return Verdict("return", claim.error())
        # The end of the grace period does not cancel a postponement.
        if verdict.verb != "acknowledge" and (claim.loss() if verdict.delay_ms else claim.error()):
            return Verdict("return", claim.error())
        return verdict

    async def _call(self) -> Verdict:
        is_stale = not self.isolated and now() - self._started > _START_TIMEOUT and self._engine.pacer.is_congested()
        if is_stale or not self._may_start():
            return Verdict("return")
        self._claim.limit(self._limit, self._overdue, slack=_EXTENSION_TIMEOUT)
        self.admitted._set()
        try:
            check_result(await self._worker._handler(self.job))
        except asyncio.CancelledError:
            # Work in `asyncio.to_thread` outlives its handler. The handler counts as hung for as long
            # as such work leaves the default executor no thread for other jobs.
            if self._hang_timer:
                await asyncio.to_thread(lambda: None)
            raise
        except Postpone as raised:
            return _outcome.postponement(raised.delay)
        except Exception as raised:
            return Verdict("fail", raised)
        finally:
            self._handler_ended = now()
            # The limit must not catch up with a finished job while another handler blocks the event loop.
            if self._handler_ended < self._claim.expiry:
                self._claim.expiry = math.inf
        return Verdict("acknowledge")

    async def _supervise(self, handler: asyncio.Task[Verdict]) -> bool:
        """Passes a loss or the end of the grace period on to the handler. Returns False at the time limit."""
        worker, claim = self._worker, self._claim
        signals = (claim.lost, worker._grace_over)
        # The time limit starts with the handler, which usually takes one turn.
        await asyncio.sleep(0)
        if not self.admitted.is_set():
            await wait_any(math.inf, self.admitted, handler, *signals)
        while True:
            if claim.expiry < math.inf and min(now(), self._handler_ended) >= claim.expiry:
                if not await self._extend():
                    return False
            elif handler.done() or self.dropped.is_set():
                return True
            elif not self._is_signalled:
                if await wait_any(claim.expiry, handler, *signals):
                    self._signal()
            elif not worker._given_up.is_set():
                await wait_any(claim.expiry, handler, self.dropped, worker._given_up)
            elif worker._abandons_handlers.is_set():
                return True
            else:
                await wait_any(claim.expiry, handler, self.dropped, worker._abandons_handlers)

    def _signal(self) -> None:
        """Tells the handler to stop, once: a second cancellation would interrupt its cleanup."""
        if self._handler and not self._handler.done() and not self._is_signalled:
            self._is_signalled = True
            if self.job._is_removed():
                self._watch_for_hang()
            self._claim.dismiss(self._claim.error() or Lost("the worker is stopping", "CLAIM_ENDED"))
            self._handler.cancel()

    async def _extend(self) -> bool:
        """Adopts a time limit that an operator has extended. Returns whether there is one."""
        if self._claim.lost.is_set():
            return False
        asked, body = now(), {"queue": self.job.queue, "id": self.job.id}
        try:
            info = await self._engine.send(Request("/v1/queue/job", body, deadline=asked + _EXTENSION_TIMEOUT))
        except BatonError:
            return False
        left = int(info.get("time_left_ms", 0)) / 1000
        if int(info.get("job", {}).get("fencing_token", 0)) != self.job.token or left <= _EXTENSION_TIMEOUT:
            return False
        self._claim.expiry = asked + left
        return True

    def _time_out(self) -> Verdict:
        log.warning("%s: %s", self._name, self._overdue)
        self._claim.lose(self._overdue)
        self.job._overdue._set()
        self._watch_for_hang()
        self._signal()
        return Verdict("fail", self._overdue)

    async def _join_handler(self) -> None:
        """Waits for a handler that has outlived its attempt, unless a stopping worker gives up on it."""
        handler, worker = self._handler, self._worker
        if handler and not handler.done():
            await uncancellable(wait_any(math.inf, handler, self.dropped, worker._given_up))
            await uncancellable(wait_any(math.inf, handler, self.dropped, worker._abandons_handlers, self.job._overdue))
            if not handler.done():
                self.job._abandoned._set()
                await uncancellable(wait_any(now() + _DETACH_TIMEOUT, handler))

    async def _settle(self, verdict: Verdict) -> tuple[Outcome, BaseException | None]:
        """Reports the outcome to the application and the server. Returns the hooks' result."""
        worker, loss = self._worker, self._claim.loss()
        fields: Json = {}
        if verdict.verb == "acknowledge":
            fields = _outcome.acknowledgement(self.job._effects)
        elif verdict.verb == "fail" and verdict.cause is not None:
            fields = _outcome.failure(verdict.cause, self._max_attempts, with_stack_trace=True)
            worker._report(verdict.cause, logged=self.job._overdue.is_set(), queue=self.job.queue)
        elif loss and not worker._enclosure.loss():
            self._report_loss(loss)
        if verdict.delay_ms:
            fields["delay_ms"] = verdict.delay_ms
        # The server can refuse effects, which would fail the other acknowledgements of the same claim.
        is_plain = verdict.verb == "acknowledge" and not loss and not self.job._effects
        try:
            if not (is_plain and await worker._acknowledge_with_claim(self.job)):
                await worker._deliver(f"/v1/queue/{verdict.verb}", {**self.job._identity(), **fields}, request_id())
        except BatonError as error:
            if not isinstance(error, Lost):
                worker._report(error, queue=self.job.queue)
            elif verdict.verb == "acknowledge" or not loss:
                self._report_loss(loss or error)
            # The server can refuse results, follow-ups or a delay. The job must not stay claimed.
            is_gone = isinstance(error, Lost) and not (verdict.is_success and self.job._effects)
            if (verdict.is_success or verdict.verb == "fail") and wire.is_refusal(error) and not is_gone:
                await self._fail_refused(error)
            return self._classify(verdict, error)
        return self._classify(verdict, None)

    async def _fail_refused(self, refusal: BatonError) -> None:
        body = {**self.job._identity(), **_outcome.failure(refusal, self._max_attempts, with_stack_trace=False)}
        try:
            await self._worker._deliver("/v1/queue/fail", body, request_id())
        except BatonError as error:
            log.info("cannot fail %s: %s", self._name, error)

    def _report_loss(self, loss: Lost) -> None:
        log.info("%s is no longer claimed: %s", self._name, loss)
        self._worker._report(loss, logged=True)

    def _classify(self, verdict: Verdict, refusal: BatonError | None) -> tuple[Outcome, BaseException | None]:
        """Returns the result of a settled attempt for the hooks."""
        if verdict.is_success and not refusal:
            return "postponed" if verdict.delay_ms else "ok", None
        if self._claim.loss():
            return "cancelled" if self._engine.closed.is_set() else "lost", self._claim.error()
        if verdict.is_success:
            return "lost" if isinstance(refusal, Lost) else "error", refusal
        return "error" if verdict.verb == "fail" else "cancelled", verdict.cause
