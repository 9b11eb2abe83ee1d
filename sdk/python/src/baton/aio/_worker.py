"""Job workers."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Generator, Mapping
from typing import Any, Protocol, TypedDict

from .._core import stop_signals, wire
from .._core.config import default_label
from .._core.engine import EngineRef
from .._core.log import log
from .._core.pickling import ProcessLocal
from .._core.retries import Retries
from .._core.session import CLEANUP_TIMEOUT, Session
from .._core.timing import Interrupted, Signal, backoff, now, uncancellable, wait_any
from .._core.transport import LONG_POLL, Request, request_id
from .._core.wire import Json
from .._core.work import current_enclosure, open_blocks
from ..errors import BatonError, Busy, Closed, Denied, Invalid, JobFailed, OutcomeUnknown, Unsupported
from ..records import Duration
from ._attempt import Attempt
from ._job import Job, Origin
from ._outbox import Acknowledgement, Outbox
from ._outcome import ChildFailed, reason

_MAX_CLAIMS = 60
# One claim of a worker with several queues fills at most this share of its slots, so that the weights hold.
_CLAIM_SHARE = 0.25
# A worker tolerates this many hung handlers, or one for each slot if that is more.
_HUNG_MAX = 32
_DEFAULT_GRACE = 30
# Kubernetes kills a pod 30 s after SIGTERM.
_SIGNAL_GRACE = 25
# Time for a handler to give up after the grace period, and for its job to be returned, before close() times out.
_GIVE_UP_TIMEOUT = 1.0
_UINT32_MAX = 2**32 - 1

Handler = Callable[[Job], Awaitable[object]]
Middleware = Callable[[Job, Handler], Awaitable[object]]
"""Wraps a handler: gets the job and the next handler, and decides the outcome like a handler."""


def is_handler_of(worker: object) -> bool:
    """Returns whether the caller is a handler of the worker. Waiting for that worker would deadlock."""
    return any(work.owner is worker for work in open_blocks())


class WorkerOptions(TypedDict, total=False):
    """Keyword arguments of a worker."""

    concurrency: int
    """Maximum number of handlers that run at once, apart from hung ones. Default: 1."""
    grace: Duration
    """How long a stopping worker waits before it signals its handlers. Default: 30, or 25 with `stop_on_signals`."""
    attempts: int | None
    """Attempts after which a job is dead-lettered. Default: that of the queue's policy."""
    time_limit: Duration | None
    """Maximum duration of an attempt. Default: that of the queue's policy, or unlimited."""
    on_error: Callable[[BaseException], object] | None
    """Called with each error of a handler or of the worker, such as `Lost`. Default: log a warning."""
    stop_on_signals: bool
    """Whether SIGTERM and SIGINT stop the worker gracefully. A second signal ends the grace period. Default: False."""


class ProcessPool(Protocol):
    """The child processes in which a worker's handler runs its jobs."""

    @property
    def size(self) -> int:
        """Number of children that have started, whether idle or busy."""

    async def maintain(self, worker: Worker, until: Signal) -> None:
        """Starts and replaces the children, and ends them when `until` fires."""


class Worker(ProcessLocal):
    """Claims jobs and runs a handler for each. Start it with `await` or `async with`."""

    _refusal = ("a worker", "pass the queue, and start a worker in the other process")

    def __init__(
        self,
        engine: EngineRef,
        queue: str,
        handler: Handler,
        options: WorkerOptions,
        pool: ProcessPool | None = None,
        weights: Mapping[str, int] | None = None,
    ) -> None:
        """`weights` has all queues, including `queue`, if the worker has several."""
        for name in options:
            if name == "processes":
                raise TypeError("the worker option 'processes' needs the threaded API: use baton.Client")
            if name not in WorkerOptions.__annotations__:
                known = ", ".join(WorkerOptions.__annotations__)
                raise TypeError(f"unknown worker option {name!r}: the options are {known}")
        attempts, time_limit = options.get("attempts"), options.get("time_limit")
        self._engine = engine
        # The queue of the next poll.
        self._origin = Origin(queue, engine.push_middleware)
        # Empty for a single queue, which needs no selection.
        self._weights = (
            [{"queue": name, "weight": weight} for name, weight in weights.items()]
            if weights and len(weights) > 1
            else []
        )
        self._name = f"queue {queue!r}" + (f" and {len(self._weights) - 1} more" if self._weights else "")
        self._handler = handler
        self._concurrency = wire.count("concurrency", options.get("concurrency", 1))
        # The cap is the same for every queue, because the selection is already weighted.
        self._max_claims = (
            min(math.ceil(self._concurrency * _CLAIM_SHARE), _MAX_CLAIMS) if self._weights else _MAX_CLAIMS
        )
        self._stop_on_signals = bool(options.get("stop_on_signals"))
        grace = options.get("grace", _SIGNAL_GRACE if self._stop_on_signals else _DEFAULT_GRACE)
        self._grace = wire.duration("grace", grace)
        # 0 selects the queue's policy.
        self._max_attempts = 0 if attempts is None else wire.count("attempts", attempts)
        self._time_limit = None if time_limit is None else wire.duration("time_limit", time_limit, positive=True)
        self._on_error = options.get("on_error")
        self._pool = pool
        # Returning the job of a running handler is safe only if the handler is killed, or the process is about to exit.
        self._abandons_handlers = Signal()
        if pool:
            self._abandons_handlers._set()
        self._attempts: dict[Attempt, asyncio.Task[None]] = {}
        # The attempts that have given up their slot.
        self._hung: set[Attempt] = set()
        self._awaits_hung = True
        self._outbox = Outbox()
        # Whether the latest claim got as many jobs as it asked for, so that the next one probably need not wait.
        self._has_backlog = False
        self._started = False
        self._signalled = False
        self._unsubscribe: Callable[[], None] | None = None
        self._error: BaseException | None = None
        self._retries = Retries(f"the worker of {self._name}")
        # Whether a caller waits for the worker's end, and can therefore be told of a permanent error.
        self._is_awaited = False
        self._slot_freed = Signal()
        # The stages of a stop, in order.
        self._stopping = Signal()
        self._grace_over = Signal()
        self._given_up = Signal()
        self._finished = Signal()

    def __await__(self) -> Generator[Any, None, Worker]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Worker:
        engine = self._engine()
        engine.ensure_open()
        if engine.stopping.is_set():
            raise Closed("the client is closing")
        if not self._started:
            if self._stop_on_signals:
                self._subscribe_to_signals(asyncio.get_running_loop().call_soon_threadsafe)
            self._started = True
            self._label = engine.config.label or default_label()
            may_abandon = self._pool or self._stop_on_signals
            engine.workers[self] = self._grace + _GIVE_UP_TIMEOUT * (2 if may_abandon else 1)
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
        """Waits until the worker has stopped. From now on, an error such as `Denied` stops it and is raised."""
        self._is_awaited = True
        await self._finished.wait()
        if self._error:
            raise self._error

    async def _work(self) -> None:
        async with self:
            await self.wait()
        await self._engine().finish_close(asyncio.current_task())

    def _subscribe_to_signals(self, post: Callable[[Callable[[], None]], object]) -> None:
        """Must first be called on the main thread. `post` schedules a call on the event loop."""
        if self._unsubscribe is None:
            self._unsubscribe = stop_signals.subscribe(lambda: post(self._on_signal))
            self._finished._subscribe(self._unsubscribe)

    async def _wake_for_signals(self) -> None:
        while not await self._finished.wait(stop_signals.WAKE_INTERVAL):
            pass

    def _on_signal(self) -> None:
        if self._signalled:
            self._grace_over._set()
        self._signalled = True
        self._abandons_handlers._set()
        self._stopping._set()

    def _fail(self, error: Exception) -> None:
        self._error = self._error or error
        self._stopping._set()
        self._report(error)

    async def _run(self) -> None:
        engine, drained = self._engine(), Signal()
        engine.stopping._subscribe(self._stopping._set)
        engine.pacer.blocked._subscribe(self._outbox.close)
        self._stopping._subscribe(self._outbox.close)
        self._enclosure.watch(self._fail)
        engine.health_checks.add(self._check_health)
        grace = engine.spawn(self._keep_grace())
        if self._stop_on_signals:
            engine.spawn(self._wake_for_signals())
        pool = engine.spawn(self._pool.maintain(self, drained)) if self._pool else None
        try:
            await self._claim_jobs()
        except Exception as error:
            self._fail(error)
        finally:
            self._stopping._set()
            if self._attempts:
                # A copy, because the attempts can end before the wait starts.
                await uncancellable(asyncio.wait(tuple(self._attempts.values())))
            drained._set()
            if pool:
                await uncancellable(wait_any(math.inf, pool))
            grace.cancel()
            self._enclosure.unwatch()
            engine.stopping._unsubscribe(self._stopping._set)
            engine.pacer.blocked._unsubscribe(self._outbox.close)
            engine.health_checks.discard(self._check_health)
            del engine.workers[self]
            self._finished._set()

    def _check_health(self) -> BatonError | None:
        return self._hung_error() or self._retries.error()

    def _hung_error(self) -> Busy | None:
        """May be called from any thread."""
        if (count := len(self._hung)) <= max(_HUNG_MAX, self._concurrency):
            return None
        return Busy(
            f"{count} handlers of the worker of {self._name} are hung: they ignore a time limit or a cancellation; "
            "restart the process, and give their blocking calls a timeout"
        )

    def _add_hung(self, attempt: Attempt) -> None:
        self._hung.add(attempt)
        self._slot_freed._pulse()
        if not self._awaits_hung:
            attempt.dropped._set()
        self._end_if_hung()

    def _end_if_hung(self) -> None:
        """A background worker only stops claiming, because nobody would notice its end."""
        if self._is_awaited and not self._stopping.is_set() and (error := self._hung_error()):
            self._fail(error)
            self._drop_hung()

    def _drop_hung(self) -> None:
        self._awaits_hung = False
        for attempt in self._hung:
            attempt.dropped._set()

    async def _keep_grace(self) -> None:
        try:
            await self._stopping.wait()
            await self._grace_over.wait(self._grace)
            self._grace_over._set()
            await asyncio.sleep(_GIVE_UP_TIMEOUT)
        finally:
            self._given_up._set()
            self._drop_hung()

    def _free_slots(self) -> int:
        """Includes the slots that the next claim frees with its acknowledgements."""
        busy = len(self._attempts) - len(self._hung) - len(self._outbox.held)
        return (self._pool.size if self._pool else self._concurrency) - busy

    async def _acknowledge_with_claim(self, job: Job) -> bool:
        """Returns False if the attempt must send the acknowledgement separately."""
        if not self._outbox.is_open:
            return False
        self._outbox.held.append(acknowledgement := Acknowledgement(job))
        self._slot_freed._pulse()
        return await acknowledgement.is_delivered

    async def _claim_jobs(self) -> None:
        engine = self._engine()
        failures = misses = 0
        while not self._stopping.is_set():
            self._end_if_hung()
            if hung := self._hung_error():
                self._outbox.close()
                if not self._stopping.is_set():
                    self._report(hung)
                    self._retries.fail(hung)
                    await self._stopping.wait(self._retries.delay())
                continue
            if self._free_slots() <= 0 and not self._outbox.held:
                await wait_any(math.inf, self._slot_freed, self._stopping)
                continue
            # The next claim may be a long poll, or wait for a session.
            if not (self._has_backlog or self._outbox.held) or engine.state() != "connected":
                self._outbox.close()
            try:
                if self._weights and not await self._select():
                    continue
                session = await engine.session(now() + engine.config.command_timeout, self._stopping)
                attempts = await self._poll(session)
                self._retries.recover()
                if self._weights or self._stopping.is_set() or any(attempt.isolated for attempt in attempts):
                    self._outbox.close()
                else:
                    self._outbox.is_open = True
                # Claims nothing more while a job waits to start, or a suspect is isolated.
                for attempt in attempts:
                    if not attempt.admitted.is_set():
                        await wait_any(math.inf, attempt.admitted, self._stopping)
                    if attempt.isolated:
                        await attempt.wait_out_isolation()
                failures = 0
                # Other workers can win the race for a selected queue. A series of losses must not become a busy loop.
                misses = misses + 1 if self._weights and not attempts else 0
                if misses > 1:
                    await wait_any(now() + backoff(min(misses - 2, 1)), self._stopping)
            except Interrupted:
                pass
            except Closed:
                raise
            except Exception as error:
                is_permanent = isinstance(error, (Denied, Invalid, Unsupported)) or not isinstance(error, BatonError)
                if is_permanent and self._is_awaited:
                    raise
                self._report(error)
                if is_permanent:
                    self._retries.fail(error)
                await self._stopping.wait(self._retries.delay() if is_permanent else backoff(failures))
                failures += 1

    def _poll_wait(self) -> float:
        """A retry does not wait for a job, so that `health()` recovers with the cluster's response."""
        return 0 if self._retries.error() else LONG_POLL

    async def _select(self) -> bool:
        """Waits until one of the queues has a job, and aims the next poll at it. Returns False if none has in time."""
        engine, wait = self._engine(), self._poll_wait()
        body = {"queues": self._weights, "wait_ms": wait * 1000}
        request = Request("/v1/queue/select", body, deadline=math.inf, until=(self._stopping,), wait=wait)
        response = await engine.send(request)
        self._retries.recover()
        if queue := response.get("queue"):
            self._origin = Origin(queue, self._engine.push_middleware)
        return bool(queue)

    def _poll_body(self, session: Session) -> Json:
        most = self._engine().pacer.limit_claims(min(max(self._free_slots(), 0), self._max_claims))
        return {
            "queue": self._origin.queue,
            "session": session.id,
            "client_renews": True,
            "most": most,
            "wait_ms": self._poll_wait() * 1000 if most and not self._weights and not self._outbox.is_open else 0,
            "attempts": self._max_attempts,
            "value": self._label,
            "enforce_time_limit": True,
            "time_limit_ms": min(wire.millis("time_limit", self._time_limit or 0), _UINT32_MAX),
            "isolate": True,
        }

    async def _poll(self, session: Session) -> list[Attempt]:
        """Claims jobs and starts an attempt for each."""
        engine, body = self._engine(), self._poll_body(session)
        lapsed = session.period.ended
        until, wait = (self._stopping, lapsed), body["wait_ms"] / 1000
        request = Request("/v1/queue/next", body, request_id(), deadline=math.inf, until=until, wait=wait)
        request.on_retry = lambda _: self._outbox.close()
        done = self._outbox.take(_MAX_CLAIMS)
        polled = Signal()
        session.polls.add(polled)
        try:
            response = await (self._exchange(request.path, body, done) if done else engine.send(request))
        except (BatonError, Interrupted) as error:
            self._outbox.close()
            if isinstance(error, BatonError):
                session.note(error)
            if body["most"] and request.in_doubt and not session.error():
                await wait_any(now() + CLEANUP_TIMEOUT, engine.spawn(self._abandon(session, request)), lapsed)
            raise
        finally:
            session.polls.remove(polled)
            polled._set()
        self._has_backlog = 0 < len(response.get("jobs", ())) == body["most"]
        return [self._start(session, message) for message in response.get("jobs", ())]

    async def _exchange(self, path: str, claim: Json, done: list[Acknowledgement]) -> Json:
        """Acknowledges and claims in one call. A stop does not end it, because only its response tells the outcomes.

        A failure raises `Interrupted`. The acknowledgements and the claim then go separately, and report their errors.
        """
        body, headers, failed = {**claim, "acknowledge": [each.message for each in done]}, request_id(), Signal()

        def on_retry(request: Request) -> None:
            self._outbox.close()
            if not request.in_doubt:
                failed._set()

        first = Request(path, body, headers, until=(failed, self._grace_over), on_retry=on_retry)
        try:
            try:
                response = await self._engine().send(first)
            except BatonError, Interrupted:
                if not first.in_doubt:
                    raise
                self._outbox.close()
                response = await self._deliver(path, body, headers)
            for each in done:
                each.resolve(each.message["id"] not in response.get("lost", ()))
            return response
        except BatonError as error:
            if isinstance(error, OutcomeUnknown):
                for each in done:
                    each.resolve(OutcomeUnknown(str(error)))
            raise Interrupted from None
        finally:
            for each in done:
                each.resolve(False)

    def _start(self, session: Session, message: Json) -> Attempt:
        claim = session.add_claim(self._origin.queue, message["id"], int(message["fencing_token"]))
        claim.depend_on(self._enclosure.tenures)
        attempt = Attempt(self, Job(message, claim, self._origin, self._engine()))
        task = self._attempts[attempt] = self._engine().spawn(attempt.run())
        task.add_done_callback(lambda _: self._free_slot(attempt))
        return attempt

    def _free_slot(self, attempt: Attempt) -> None:
        del self._attempts[attempt]
        self._hung.discard(attempt)
        self._slot_freed._pulse()

    async def _abandon(self, session: Session, poll: Request) -> None:
        """Ends a poll whose outcome is unknown. Its claims would otherwise last as long as the session."""
        try:
            response = await self._deliver(poll.path, {**poll.body, "abandon": True}, dict(poll.headers), session.ended)
            for message in response.get("jobs", ()):
                body = {"queue": poll.body["queue"], "id": message["id"], "fencing_token": message["fencing_token"]}
                await self._deliver("/v1/queue/return", body, request_id())
        except (BatonError, Interrupted) as error:
            log.info("cannot abandon a poll of queue %r: %r", poll.body["queue"], error)

    async def _deliver(self, path: str, body: Json, headers: dict[str, str], *until: Signal) -> Json:
        """Retries a call until the server decides it, or until shortly after the grace period of a stop.

        The end of the session does not end the retries: the server may still know the claim, and fences the call.
        """
        engine, failures = self._engine(), 0

        def classify(request: Request) -> None:
            request.is_cleanup = engine.state() != "connected"

        while not any(signal.is_set() for signal in until):
            is_last = self._grace_over.is_set()
            deadline, signals = (now() + CLEANUP_TIMEOUT, until) if is_last else (math.inf, (*until, self._grace_over))
            request = Request(path, body, headers, deadline=deadline, until=signals, on_retry=classify)
            classify(request)
            try:
                return await engine.send(request)
            except Interrupted:
                pass
            except BatonError as error:
                if isinstance(error, Closed) or wire.is_refusal(error):
                    raise
                if is_last:
                    raise OutcomeUnknown(f"the worker stopped before {path} was confirmed: {error}") from None
                await wait_any(now() + backoff(failures), *signals)
                failures += 1
        raise Interrupted

    def _report(self, error: BaseException, *, logged: bool = False, queue: str = "") -> None:
        """Calls `on_error`, or else logs a warning unless the caller has logged the error."""
        name = f"queue {queue!r}" if queue else self._name
        if self._on_error:
            try:
                self._on_error(error)
            except Exception:
                log.exception("the on_error callback failed")
        elif isinstance(error, ChildFailed):
            log.warning("worker of %s: %s", name, f"{error}\n{error.stack_trace}".rstrip())
        elif not logged:
            trace = None if isinstance(error, (BatonError, JobFailed)) else error
            log.warning("worker of %s: %s", name, reason(error), exc_info=trace)
