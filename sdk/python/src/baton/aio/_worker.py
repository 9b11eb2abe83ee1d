"""Job workers."""

from __future__ import annotations

import asyncio
import json
import math
from collections.abc import Awaitable, Callable, Generator
from typing import Any, TypedDict

from .._core import wire
from .._core.config import default_label
from .._core.engine import EngineRef
from .._core.log import log
from .._core.session import CLEANUP_TIMEOUT, Session, Tenure
from .._core.timing import Interrupted, Signal, backoff, now, uncancellable, wait_any
from .._core.transport import Request, request_id
from .._core.wire import Json
from .._core.work import current_enclosure, open_blocks
from ..errors import BatonError, Closed, Denied, Invalid, JobFailed, Lost, Unsupported
from ..hooks import Operation, Outcome
from ..records import Data

_POLL_WAIT = 25
_MAX_CLAIMS = 60
_DEFAULT_ATTEMPTS = 25
# Time for a handler to give up after the grace period, and for its job to be returned, before close() times out.
_GIVE_UP_TIMEOUT = 1.0


def is_handler_of(worker: object) -> bool:
    """Returns whether the caller is a handler of the worker. Waiting for that worker would deadlock."""
    return any(work.owner is worker for work in open_blocks())


class WorkerOptions(TypedDict, total=False):
    """Keyword arguments of a worker. Durations are in seconds."""

    concurrency: int
    """Maximum number of handlers that run at once. Default: 1."""
    grace: float
    """How long a stopping worker waits before it signals its handlers. Default: 30."""
    attempts: int | None
    """Attempts after which a job is dead-lettered. Default: that of the queue's policy, or 25."""
    time_limit: float | None
    """Maximum duration of an attempt. Default: that of the queue's policy, or unlimited."""
    on_error: Callable[[BaseException], object] | None
    """Called with each error of a handler or of the worker, such as `Lost`. Default: log a warning."""


class BaseJob:
    """A claimed job. Returning from the handler acknowledges the job, and raising an exception fails it."""

    def __init__(self, message: Json, claim: Tenure) -> None:
        self._message = message
        self._claim = claim
        self._results: dict[str, Json] = {}
        self._raised: BaseException | None = None
        self.id: str = message["id"]
        self.token: int = claim.token
        """Fencing token of the claim."""
        self.data: bytes = wire.content(message)
        self.attempt: int = message.get("attempt", 1)
        """Number of this attempt, starting at 1."""
        self.last_error: str = message.get("last_error", "")
        self.group: str = message.get("group", "")
        self.key: str = message.get("key", "")

    def __repr__(self) -> str:
        return f"<job {self.id}, attempt {self.attempt}>"

    @property
    def text(self) -> str:
        """The payload, decoded as UTF-8."""
        return self.data.decode()

    def json(self) -> Any:
        """Parses the payload as JSON."""
        return json.loads(self.data)

    @property
    def time_left(self) -> float:
        """Seconds until `lost` fires unless a renewal succeeds, capped by the time limit. 0 once lost or ended."""
        return self._claim.time_left()

    def check(self) -> None:
        """Raises `Lost` if the handler should stop: after a loss, the time limit, or a stopping worker's grace."""
        self._claim.check()

    def set_result(self, key: str, value: Data) -> None:
        """Adds a key to write atomically with the acknowledgement."""
        self._results[key] = {"key": wire.to_bytes("key", key).decode(), "data": wire.encode("value", value)}


class Job(BaseJob):
    """A claimed job. Its handler is cancelled when `lost` fires."""

    @property
    def lost(self) -> Signal:
        """Fires when the handler should stop."""
        return self._claim.lost


class Worker:
    """Claims jobs and runs a handler for each. Start it with `await` or `async with`."""

    def __init__(
        self, engine: EngineRef, queue: str, handler: Callable[[Job], Awaitable[object]], options: WorkerOptions
    ) -> None:
        for name in options:
            if name not in WorkerOptions.__annotations__:
                known = ", ".join(WorkerOptions.__annotations__)
                raise TypeError(f"unknown worker option {name!r}: the options are {known}")
        attempts, time_limit = options.get("attempts"), options.get("time_limit")
        self._engine = engine
        self._queue = queue
        self._handler = handler
        self._concurrency = wire.count("concurrency", options.get("concurrency", 1))
        self._grace = wire.seconds("grace", options.get("grace", 30))
        self._attempts = None if attempts is None else wire.count("attempts", attempts)
        self._time_limit = None if time_limit is None else wire.seconds("time_limit", time_limit, positive=True)
        self._on_error = options.get("on_error")
        self._policy: Json | None = None
        self._active: set[asyncio.Task[None]] = set()
        self._started = False
        self._error: BaseException | None = None
        self._slot_freed = Signal()
        self._stopping = Signal()
        self._grace_over = Signal()
        self._finished = Signal()

    def __await__(self) -> Generator[Any, None, Worker]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Worker:
        engine = self._engine()
        engine.ensure_open()
        if engine.stopping.is_set():
            raise Closed("the client is closing")
        if not self._started:
            self._started = True
            engine.workers[self] = self._grace + _GIVE_UP_TIMEOUT
            self._enclosure = current_enclosure()
            engine.spawn(self._run())
        return self

    async def __aexit__(self, *raised: object) -> None:
        await self.stop()

    async def stop(self) -> None:
        """Claims nothing new and waits for the handlers, which are signalled after the grace period.

        A signalled handler gives up by raising, which returns its job without counting an attempt. If a handler calls
        this method, it only begins the stop.
        """
        self._stopping._set()
        if self in self._engine().workers and not is_handler_of(self):
            await self._finished.wait()

    async def wait(self) -> None:
        """Waits until the worker has stopped. Raises the error that stopped it, such as `Denied`."""
        await self._finished.wait()
        if self._error:
            raise self._error

    def _fail(self, error: Exception) -> None:
        self._error = self._error or error
        self._stopping._set()
        self._report(error)

    async def _run(self) -> None:
        engine = self._engine()
        engine.stopping._subscribe(self._stopping._set)
        self._enclosure.watch(self._fail)
        grace = engine.spawn(self._keep_grace())
        try:
            await self._claim_jobs()
        except Exception as error:
            self._fail(error)
        finally:
            self._stopping._set()
            if self._active:
                # A copy, because the set can become empty before the wait starts.
                await uncancellable(asyncio.wait(tuple(self._active)))
            grace.cancel()
            self._enclosure.unwatch()
            engine.stopping._unsubscribe(self._stopping._set)
            del engine.workers[self]
            self._finished._set()

    async def _keep_grace(self) -> None:
        await self._stopping.wait()
        await asyncio.sleep(self._grace)
        self._grace_over._set()

    async def _claim_jobs(self) -> None:
        engine = self._engine()
        failures = 0
        while not self._stopping.is_set():
            if len(self._active) >= self._concurrency:
                await wait_any(math.inf, self._slot_freed, self._stopping)
                continue
            try:
                await self._poll(await engine.session(now() + engine.config.command_timeout, self._stopping))
                failures = 0
            except Interrupted:
                pass
            except (Denied, Invalid, Unsupported, Closed):
                raise
            except BatonError as error:
                self._report(error)
                await wait_any(now() + backoff(failures), self._stopping)
                failures += 1

    def _attempts_field(self) -> int:
        return self._attempts or (0 if (self._policy or {}).get("attempts") else _DEFAULT_ATTEMPTS)

    async def _poll(self, session: Session) -> None:
        engine = self._engine()
        # The first call claims nothing, because the limit on attempts depends on the policy that it returns.
        most = 0 if self._policy is None else min(self._concurrency - len(self._active), _MAX_CLAIMS)
        wait = _POLL_WAIT if most else 0
        body = {
            "queue": self._queue,
            "session": session.id,
            "client_renews": True,
            "most": most,
            "wait_ms": wait * 1000,
            "attempts": self._attempts_field(),
            "value": engine.config.label or default_label(),
        }
        until = (self._stopping, session.ended)
        request = Request("/v1/queue/next", body, request_id(), deadline=math.inf, until=until, wait=wait)
        polled = Signal()
        session.polls.add(polled)
        try:
            response = await engine.send(request)
        except (BatonError, Interrupted) as error:
            if isinstance(error, BatonError):
                session.note(error)
            if most and request.in_doubt and not session.error():
                await wait_any(now() + CLEANUP_TIMEOUT, engine.spawn(self._abandon(session, request)))
            raise
        finally:
            session.polls.remove(polled)
            polled._set()
        self._policy = response.get("policy", {})
        for message in response.get("jobs", ()):
            claim = session.add_claim(self._queue, message["id"], int(message["fencing_token"]))
            claim.depend_on(self._enclosure.tenures)
            task = engine.spawn(self._process(Job(message, claim)))
            self._active.add(task)
            task.add_done_callback(self._free_slot)

    def _free_slot(self, task: asyncio.Task[None]) -> None:
        self._active.discard(task)
        self._slot_freed._pulse()

    async def _abandon(self, session: Session, poll: Request) -> None:
        """Ends a poll whose outcome is unknown. Its claims would otherwise last as long as the session."""
        try:
            response = await self._deliver(session, poll.path, {**poll.body, "abandon": True}, dict(poll.headers))
        except BatonError as error:
            log.info("cannot abandon a poll of queue %r: %s", self._queue, error)
            return
        for message in response.get("jobs", ()):
            await self._settle(session, "return", message["id"], int(message["fencing_token"]), {})

    async def _process(self, job: Job) -> None:
        claim, observers = job._claim, self._engine().observers
        end = observers.start(Operation("job", "queue", self._queue, job.token, job.id)) if observers.hooks else None
        result: tuple[Outcome, BaseException | None] = "cancelled", None
        try:
            outcome: tuple[str, Json] | None = "return", {}
            if not self._stopping.is_set() and not claim.error():
                with self._engine().handling(self, f"job {job.id} of queue {self._queue!r}", claim):
                    outcome = await self._handle(job)
            claim.end()
            refusal = await self._settle(claim.session, outcome[0], job.id, job.token, outcome[1]) if outcome else None
            if end:
                result = self._result(job, outcome[0] if outcome else "", refusal)
        finally:
            claim.session.remove_claim(self._queue, job.id, job.token)
            if end:
                end(*result)

    def _result(self, job: Job, verb: str, refusal: BatonError | None) -> tuple[Outcome, BaseException | None]:
        """Classifies a settled attempt for the hooks."""
        if verb == "acknowledge":
            return "ok" if refusal is None else "lost" if isinstance(refusal, Lost) else "error", refusal
        if verb == "fail" and not job._claim.loss():
            return "error", job._raised
        lost = (not verb or job._claim.loss()) and not self._engine().closed.is_set()
        return "lost" if lost else "cancelled", job._claim.error()

    async def _handle(self, job: Job) -> tuple[str, Json] | None:
        """Runs the handler. Returns the call that reports its outcome, or None if the claim is gone."""
        claim = job._claim
        limit = self._time_limit or int((self._policy or {}).get("time_limit_ms", 0)) / 1000 or math.inf
        overdue = Lost(f"the job exceeded its time limit of {limit:g} s", "TIME_LIMIT")
        claim.limit(limit, overdue)
        dismissed = Lost("the worker is stopping", "CLAIM_ENDED")
        handler = asyncio.ensure_future(self._call(job))
        try:
            if not await wait_any(claim.expiry, handler, claim.lost, self._grace_over):
                claim.lose(overdue)
        finally:
            if not handler.done():
                claim.dismiss(claim.error() or dismissed)
                handler.cancel()
                await uncancellable(wait_any(math.inf, handler))
        raised = asyncio.CancelledError() if handler.cancelled() else handler.result()
        loss = claim.error()
        if self._enclosure.loss() and not claim.session.error():
            # The server still counts the job as claimed.
            return "return", {}
        if loss and loss.code == "TIME_LIMIT":
            raised = loss
        elif loss and (loss.code != dismissed.code or claim.session.error()):
            self._report(claim.session.error() or loss)
            return None
        elif loss and raised:
            return "return", {}
        if raised is None:
            return "acknowledge", {"results": list(job._results.values())}
        job._raised = raised
        self._report(raised)
        return "fail", self._failure(raised)

    async def _call(self, job: Job) -> BaseException | None:
        try:
            await self._handler(job)
        except Exception as raised:
            return raised
        return None

    def _failure(self, raised: BaseException) -> Json:
        reason = str(raised) if isinstance(raised, JobFailed) else f"{type(raised).__name__}: {raised}"
        body = {"reason": reason[:1000].encode(errors="replace").decode(), "attempts": self._attempts_field()}
        if isinstance(raised, JobFailed) and raised.permanent:
            body["attempts"] = 1
        elif isinstance(raised, JobFailed) and raised.retry_in is not None:
            body["retry_ms"] = wire.millis("retry_in", raised.retry_in)
        return body

    async def _settle(self, session: Session, verb: str, job_id: str, token: int, fields: Json) -> BatonError | None:
        body = {"queue": self._queue, "id": job_id, "fencing_token": str(token), **fields}
        try:
            await self._deliver(session, f"/v1/queue/{verb}", body, request_id())
        except BatonError as error:
            self._report(error)
            # Results can be refused, for example by a quota or a write guard. The job must not stay claimed.
            if verb == "acknowledge" and not session.error() and (fields["results"] or not isinstance(error, Lost)):
                await self._settle(session, "fail", job_id, token, self._failure(error))
            return error
        return None

    async def _deliver(self, session: Session, path: str, body: Json, headers: dict[str, str]) -> Json:
        """Retries a call until the server decides it or the session ends."""
        failures = 0
        while not (ended := session.error()):
            request = Request(path, body, headers, deadline=math.inf, until=(session.ended,))
            try:
                return await self._engine().send(request)
            except Interrupted:
                pass
            except BatonError as error:
                if isinstance(error, (Lost, Closed)) or wire.error_for(error.reason, ""):
                    raise
                await wait_any(now() + backoff(failures), session.ended)
                failures += 1
        raise Lost(ended.reason, ended.code)

    def _report(self, error: BaseException) -> None:
        if self._on_error is None:
            trace = None if isinstance(error, (BatonError, JobFailed)) else error
            log.warning("worker of queue %r: %s: %s", self._queue, type(error).__name__, error, exc_info=trace)
            return
        try:
            self._on_error(error)
        except Exception:
            log.exception("the on_error callback failed")
