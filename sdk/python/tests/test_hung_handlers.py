"""Handlers that ignore their time limit or the cancellation of their job."""

import asyncio
import contextlib
import threading
from collections.abc import Iterator

import pytest
from support import PATIENCE, eventually
from test_jobs import Inbox, drained

import baton
from baton.aio import _attempt
from baton.testing import Server

HANG = baton.NewJob("hang", time_limit=0.05, attempts=1)


class Handler:
    """Hangs in each job with the payload "hang", until `resume` is set."""

    def __init__(self) -> None:
        self.started = Inbox()
        self.resume = threading.Event()

    def __call__(self, job: baton.Job) -> None:
        self.started.put(job.text)
        if job.text == "hang":
            self.resume.wait()


@pytest.fixture
def handler(monkeypatch: pytest.MonkeyPatch) -> Iterator[Handler]:
    monkeypatch.setattr(_attempt, "_HUNG_AFTER", 0.05)
    handler = Handler()
    yield handler
    handler.resume.set()


def test_hung_handlers_free_their_slots_up_to_the_bound(client: baton.Client, name: str, handler: Handler) -> None:
    jobs = client.queue(name)
    jobs.push_many([HANG] * 32)
    with jobs.worker(handler, concurrency=16) as worker:
        eventually(lambda: len(worker._inner._hung) == 32)
        jobs.push("healthy")
        eventually(lambda: drained(jobs))
        assert (len(jobs.dead()), client.health().healthy) == (32, True)
        handler.resume.set()


def test_handler_of_a_cancelled_job_frees_its_slot(baton_server: Server, name: str, handler: Handler) -> None:
    with baton_server.client(ttl=3) as client:
        jobs = client.queue(name)
        first, _ = jobs.push_many(["hang", "healthy"])
        # The stop gives up on the hung handler.
        with jobs.worker(handler, grace=0):
            assert handler.started.next() == "hang"
            jobs.cancel(first.id)
            assert handler.started.next() == "healthy"


def test_handler_that_returns_late_adds_no_slot(client: baton.Client, name: str, handler: Handler) -> None:
    jobs = client.queue(name)
    jobs.push_many([HANG])
    with jobs.worker(handler) as worker:
        eventually(lambda: worker._inner._hung)
        handler.resume.set()
        eventually(lambda: not worker._inner._hung)
        assert (worker._inner._free_slots(), len(jobs.dead())) == (1, 1)


def test_foreground_worker_ends_beyond_the_bound(client: baton.Client, name: str, handler: Handler) -> None:
    jobs = client.queue(name)
    jobs.push_many([HANG] * 33)
    with pytest.raises(baton.Busy, match=r"33 handlers .* are hung"):
        jobs.work(handler, concurrency=16, grace=3600)


def test_background_worker_is_unhealthy_until_it_is_within_the_bound(
    client: baton.Client, name: str, handler: Handler
) -> None:
    jobs = client.queue(name)
    jobs.push_many([HANG] * 33)
    with jobs.worker(handler, concurrency=16):
        eventually(lambda: "are hung" in str(client.health().error))
        handler.resume.set()
        jobs.push("healthy")
        eventually(lambda: drained(jobs) and client.health().healthy)


def test_threads_that_exhaust_the_default_executor_end_the_worker(
    baton_server: Server, name: str, handler: Handler
) -> None:
    async def blocking(job: baton.aio.Job) -> None:
        await asyncio.to_thread(handler.resume.wait)

    async def main() -> None:
        async with baton_server.aio_client() as client:
            await client.queue(name).push_many([HANG] * 100)
            try:
                await asyncio.wait_for(client.queue(name).work(blocking, concurrency=16), PATIENCE)
            finally:
                handler.resume.set()

    with pytest.raises(baton.Busy, match="are hung"):
        asyncio.run(main())


def test_coroutine_that_ignores_its_cancellation_frees_its_slot(
    baton_server: Server, name: str, handler: Handler
) -> None:
    async def main() -> None:
        resume = asyncio.Event()

        async def stubborn(job: baton.aio.Job) -> None:
            while job.text == "hang" and not resume.is_set():
                with contextlib.suppress(asyncio.CancelledError):
                    await resume.wait()
            resume.set()

        async with baton_server.aio_client() as client:
            await client.queue(name).push_many([HANG, "healthy"])
            async with client.queue(name).worker(stubborn):
                await asyncio.wait_for(resume.wait(), PATIENCE)

    asyncio.run(main())
