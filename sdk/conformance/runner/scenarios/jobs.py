"""Scenarios 20 to 22: workers."""

import asyncio
import signal

from ..case import case
from ..driver import Command, Driver, Work
from ..trial import Trial
from ..waiting import expect
from .loss import VIGIL

GRACE = 3
#: The number of hung handlers that a small worker tolerates.
HUNG_MAX = 32


def _worker(driver: Driver, queue: str, concurrency: int = 1) -> Command:
    return driver.send("work", queue=queue, concurrency=concurrency, grace_ms=GRACE * 1000)


async def _delivery(worker: Command, count: int, payload: str, attempt: int) -> Work:
    job = await worker.started(count)
    expect(
        (job.payload, job.attempt) == (payload, attempt),
        f"delivery no. {count} was attempt {job.attempt} of job {job.payload!r}, expected attempt {attempt} of job {payload!r}",
    )
    return job


@case(20, quick=True, seconds=10)
async def hung_worker(t: Trial) -> None:
    """A handler that ignores its time limit or cancellation frees its slot, and too many of them end the worker."""
    if t.language.grpc:
        t.notes.append("the library drops a handler that does not stop")
        return
    driver = await t.driver(ttl=t.ttl)
    overdue = {"text": "overdue", "time_limit_ms": 500, "attempts": 1}

    async def free_slots() -> None:
        queue = t.name("queue")
        worker = _worker(driver, queue, concurrency=2)
        await t.api.call("/v1/queue/push", {"queue": queue, **overdue})
        await _delivery(worker, 1, "overdue", 1)
        await driver.push(queue, "cancelled")
        cancelled = await _delivery(worker, 2, "cancelled", 1)
        await t.api.call("/v1/queue/cancel", {"queue": queue, "ids": [cancelled.job]})
        for count in (3, 4):
            await driver.push(queue, "healthy")
            await _delivery(worker, count, "healthy", 1)

    async def exceed_bound() -> None:
        queue = t.name("flooded")
        await t.api.call("/v1/queue/push-all", {"queue": queue, "jobs": [overdue] * (HUNG_MAX + 1)})
        worker = _worker(driver, queue, concurrency=HUNG_MAX)
        await worker.ends_with("Busy")
        message = (await worker.done()).message
        expect("hung" in message, f"the worker's error does not name the cause: {message}")

    await asyncio.gather(free_slots(), exceed_bound())


@case(21, quick=True, seconds=20)
async def worker_dies(t: Trial) -> None:
    """The job of a suspended or killed worker returns as the next attempt, and a late acknowledgement is reported as Lost."""
    queue = t.name("queue")
    suspended, killed = await asyncio.gather(t.driver(ttl=t.ttl), t.driver(ttl=t.ttl))
    await suspended.push(queue, "job")
    worker = _worker(suspended, queue)
    late = await _delivery(worker, 1, "job", 1)
    t.log("suspending the first worker")
    suspended.process.signal(signal.SIGSTOP)
    second = await _delivery(_worker(killed, queue), 1, "job", 2)
    late.finish()
    suspended.process.signal(signal.SIGCONT)
    await worker.wait("a report of Lost", lambda: any(event.error == "Lost" for event in worker.events("error")))
    await second.expect_safe("after the late acknowledgement")
    jobs = await t.jobs(queue)
    expect(jobs == {"taken": 1}, f"the late acknowledgement left the jobs {jobs}")

    t.log("killing the second worker")
    killed.process.signal(signal.SIGKILL)
    (await _delivery(worker, 2, "job", 3)).finish()
    await t.jobs_become(queue)


@case(22, quick=True, seconds=5)
async def graceful_stop(t: Trial) -> None:
    """A stopping worker claims nothing new, lets handlers finish in the grace period, and returns the rest without an attempt."""
    queue = t.name("queue")
    driver = await t.driver()
    worker = _worker(driver, queue, concurrency=3)
    await driver.push(queue, "fast")
    fast = await _delivery(worker, 1, "fast", 1)
    await driver.push(queue, "slow")
    slow = await _delivery(worker, 2, "slow", 1)

    stop = worker.cancel()
    await stop.ends_with(None)
    await asyncio.sleep(GRACE / 3)
    fast.finish()
    await t.jobs_become(queue, taken=1)
    await driver.push(queue, "new")

    waited = (await slow.signalled()).received - stop.sent
    expect(waited > 0.95 * GRACE, f"the handler was signalled {waited:.3f} s into a grace period of {GRACE} s")
    t.within(GRACE + 2, waited, "the signal to the handler")
    await asyncio.sleep(VIGIL)
    await t.jobs_become(queue, taken=1, free=1)
    expect(not worker.result, "the worker stopped while a handler was running")
    slow.finish("stop")
    await worker.ends_with(None, "Cancelled")
    expect(len(worker.works) == 2, "the stopping worker started a new job")
    await t.jobs_become(queue, free=2)

    successor = _worker(driver, queue)
    (await _delivery(successor, 1, "slow", 1)).finish()
    (await _delivery(successor, 2, "new", 1)).finish()
    await t.jobs_become(queue)
