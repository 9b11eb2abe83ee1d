"""Job queues, and workers whose handlers run in threads or child processes."""

import functools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Unpack

from .. import aio
from .._core import stop_signals, wire
from .._core.pickling import ProcessLocal
from .._core.threads import this_thread
from ..aio._push import Batch, PushOptions, order_names
from ..aio._worker import WorkerOptions
from ..records import (
    Content,
    DeadJob,
    Duration,
    JobInfo,
    JobOutput,
    JobState,
    Missed,
    NewJob,
    Overlap,
    Pushed,
    PushedBatch,
    QueueInfo,
    QueuePolicy,
    QueueStats,
    Schedule,
)
from .handler import Handler, HandlerThreads, Middleware, check_handler, compose
from .processes import Processes
from .runner import Runner, Signal


class Worker(ProcessLocal):
    """Claims jobs in the background and runs a handler for each, in at most `concurrency` threads or processes."""

    _refusal = aio.Worker._refusal

    def __init__(
        self,
        run: Runner,
        queue: aio.Queue,
        handler: Handler,
        options: WorkerOptions,
        processes: bool = False,
        weights: Mapping[str, int] | None = None,
    ) -> None:
        loop = run.loop
        if on_error := options.get("on_error"):
            listeners = loop.new_listeners()
            options["on_error"] = lambda error: listeners.add(lambda: on_error(error))
        self._run = run
        self._threads = threads = HandlerThreads(run, queue._engine, handler)
        pool = Processes(handler, queue._engine.push_middleware) if processes else None
        self._inner = aio.Worker(queue._engine, queue._name, (pool or threads).dispatch, options, pool, weights)
        if self._inner._stop_on_signals:
            self._inner._subscribe_to_signals(loop.post)
        self._inner._finished._subscribe(threads.shut_down)
        loop.pools.add(threads)
        try:
            run.start(self._inner, self._inner.stop)
        except BaseException:
            self._restore_signals()
            raise

    def __enter__(self) -> Worker:
        return self

    def __exit__(self, *raised: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Claims nothing new and waits for the handlers, which are signalled after the grace period.

        A signalled handler gives up by raising, which returns its job without counting an attempt. If a handler calls
        this method, it only begins the stop.
        """

        async def stop() -> bool:
            await self._inner.stop()
            return self._inner._finished.is_set()

        if self._run.clean_up(stop):
            self._threads.join()
            self._run.loop.pools.discard(self._threads)
            self._restore_signals()

    def wait(self) -> None:
        """Waits until the worker has stopped. From now on, an error such as `Denied` stops it and is raised."""
        self._inner._is_awaited = True
        while self._inner._stop_on_signals and not Signal(self._inner._finished).wait(stop_signals.WAKE_INTERVAL):
            pass
        self._run(self._inner.wait)

    def _work(self) -> None:
        with self:
            self.wait()
        self._run(functools.partial(self._inner._engine().finish_close, this_thread()))

    def _restore_signals(self) -> None:
        # The worker unsubscribes when it ends, but on a thread that cannot change signal handlers.
        if self._inner._unsubscribe:
            self._inner._unsubscribe()


class Queue:
    """A job queue with at-least-once delivery."""

    def __init__(self, run: Runner, inner: aio.Queue) -> None:
        self._run = run
        self._inner = inner

    def push(self, payload: Content, **options: Unpack[PushOptions]) -> Pushed:
        """Enqueues a job. See `PushOptions` for the options.

        A `str` or `bytes` is stored as it is, and any other payload as JSON: a dataclass or a mapping as an object, an
        enum as its value, a date or time in ISO 8601, and a `UUID` or `Decimal` as a string. Raises `Invalid` for an
        iterator, a set, nested `bytes`, NaN, an infinity, or keys that collide, such as `1` and `"1"`.
        """
        job = NewJob(payload, **options)
        encoded, names = self._inner._encode(job), order_names(self._inner._name, [job])
        return self._run(lambda: self._inner._push(encoded, names))

    def push_many(self, jobs: Iterable[NewJob | Content]) -> list[Pushed]:
        """Enqueues any number of jobs in order.

        The queue's capacity admits or refuses the whole list. A large list takes several requests. If one fails, as in
        an outage, the error's `pushed` has the results of the earlier ones.
        """
        # Generators and middleware are application code, so they must not run on the thread that renews the session.
        listed = wire.many("jobs", jobs)
        encoded, names = [self._inner._encode(job) for job in listed], order_names(self._inner._name, listed)
        return self._run(lambda: self._inner._push_many(encoded, names))

    def push_batch(self, parts: Iterable[NewJob | Content], then: Iterable[NewJob | Content]) -> PushedBatch:
        """Enqueues `parts`, and the jobs in `then`, which start once no part is unfinished.

        There may be no parts. A dead part blocks a waiting job that lacks `allow_dead_parts`, until it is revived or
        deleted by ID. The batch is admitted as in `push_many`, and the waiting jobs go last. Give the jobs keys to make
        the call safe to repeat: it then adds no job that is unfinished, or within the policy's `unique_for`.
        """
        batch = Batch(parts, then)
        return batch.result(self.push_many(batch))

    def job(self, job_id: str) -> JobInfo:
        """Returns a job in any state. An acknowledged job is found only within the policy's `completed_retention`."""
        return self._run(lambda: self._inner.job(job_id))

    def jobs(
        self, state: JobState = "AVAILABLE", *, error: str = "", tenant: str | None = None, set: str | None = None
    ) -> Iterator[JobInfo]:
        """Yields the jobs in a state whose last error contains `error`, ignoring case. Not a snapshot.

        `tenant` selects the jobs of one tenant, and `set` the parts and waiting jobs of one batch.
        """
        after = ""
        while True:
            page, after = self._run(functools.partial(self._inner._list_jobs, state, error, tenant, set, after))
            yield from page
            if not after:
                return

    def wait(self, job_id: str, timeout: Duration | None = None) -> JobOutput | None:
        """Waits through retries and outages until a job is completed, and returns its output, if any.

        Raises `JobDead` if the job is dead-lettered, `Busy` at the timeout, and `NotFound` like `job`.
        """
        return self._run(lambda: self._inner.wait(job_id, timeout))

    def stats(self) -> QueueStats:
        """Counts the jobs by state."""
        return self._run(self._inner.stats)

    def info(self) -> QueueInfo:
        """Returns the queue's policy, pause state, job counts, and largest tenants and sets."""
        return self._run(self._inner.info)

    def pause(self) -> None:
        """Stops the delivery of jobs until `resume`. Pushes are still accepted, and running jobs can finish."""
        self._run(self._inner.pause)

    def resume(self) -> None:
        """Resumes the delivery of jobs."""
        self._run(self._inner.resume)

    def purge(
        self, states: Iterable[JobState] | None = None, *, tenant: str | None = None, set: str | None = None
    ) -> int:
        """Deletes the jobs in the given states, by default all but the claimed ones. Returns how many were deleted.

        `tenant` and `set` restrict the call as in `jobs`.
        Keeps the policy and the schedules. A call that fails may have deleted some jobs.
        """
        listed = None if states is None else wire.many("states", states)
        return self._run(lambda: self._inner.purge(listed, tenant=tenant, set=set))

    def set_policy(self, policy: QueuePolicy, *, reset: bool = False) -> QueuePolicy:
        """Stores the specified settings and returns the whole policy. `reset` restores the others to their default."""
        return self._run(lambda: self._inner.set_policy(policy, reset=reset))

    def dead(self, *, after: str = "", limit: int = 100) -> list[DeadJob]:
        """Returns one page of the dead-letter queue. `after` is the last ID of the previous page."""
        return self._run(lambda: self._inner.dead(after=after, limit=limit))

    def revive(self, ids: Iterable[str] | None = None, *, force: bool = False) -> int:
        """Requeues the given dead-lettered jobs, or all of them. Returns how many were requeued.

        A superseded job is requeued only with `force`, which needs `ids`. Its older payload then
        runs after the newer one.
        """
        listed = None if ids is None else wire.many("ids", ids)
        return self._run(lambda: self._inner.revive(listed, force=force))

    def run_now(self, ids: Iterable[str]) -> int:
        """Ends the delay or retry backoff of the given jobs. Returns how many became available."""
        listed = wire.many("ids", ids)
        return self._run(lambda: self._inner.run_now(listed))

    def cancel(self, job_id: str) -> bool:
        """Deletes a job in any state and returns whether it existed. A running handler is signalled."""
        return self._run(lambda: self._inner.cancel(job_id))

    def set_schedule(
        self,
        name: str,
        cron: str,
        payload: Content = "",
        *,
        time_zone: str = "",
        priority: int | None = None,
        missed: Missed | None = None,
        overlap: Overlap = "ALLOW",
        tenant: str = "",
        key: str = "",
        attempts: int | None = None,
    ) -> Schedule:
        """Creates or replaces a schedule, which pushes a job at each tick. A paused schedule stays paused.

        `cron` may start with a field for the seconds. `time_zone` is an IANA name, and defaults to UTC.
        By default, the last missed tick runs. `tenant`, `key` and `attempts` apply to each job, as in `push`.
        """
        return self._run(
            lambda: self._inner.set_schedule(
                name,
                cron,
                payload,
                time_zone=time_zone,
                priority=priority,
                missed=missed,
                overlap=overlap,
                tenant=tenant,
                key=key,
                attempts=attempts,
            )
        )

    def pause_schedule(self, name: str) -> Schedule:
        """Suspends a schedule. Ticks that pass meanwhile push no job."""
        return self._run(lambda: self._inner.pause_schedule(name))

    def resume_schedule(self, name: str) -> Schedule:
        """Resumes a paused schedule."""
        return self._run(lambda: self._inner.resume_schedule(name))

    def delete_schedule(self, name: str) -> bool:
        """Deletes a schedule and returns whether it existed. Its jobs stay in the queue."""
        return self._run(lambda: self._inner.delete_schedule(name))

    def schedules(self) -> list[Schedule]:
        """Returns all schedules of the queue with their status."""
        return self._run(self._inner.schedules)

    def worker(
        self,
        handler: Handler,
        *,
        processes: bool = False,
        middleware: Sequence[Middleware] = (),
        **options: Unpack[WorkerOptions],
    ) -> Worker:
        """Starts a worker in the background. `middleware` wraps the handler, and the first one is the outermost.

        With `processes`, handlers run in child processes, which are killed at the time limit, and 5 s after their job's
        cancellation. The handler and all middleware must then be picklable, such as functions at the top level of a
        module. Children ignore SIGTERM and SIGINT, and die with the parent. `on_error` and hooks run in the parent,
        and receive a handler's exception as a `JobFailed`. Holds that a child acquires are not nested in its job.
        """
        check_handler(handler)
        return Worker(self._run, self._inner, compose(handler, middleware), options, processes)

    def work(
        self,
        handler: Handler,
        *,
        processes: bool = False,
        middleware: Sequence[Middleware] = (),
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Runs a worker until the client is closed. `KeyboardInterrupt` stops the worker gracefully."""
        self.worker(handler, processes=processes, middleware=middleware, **options)._work()
