"""Handlers that return before their work has run."""

import asyncio
import concurrent.futures
import io
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import pytest
from support import PATIENCE, eventually
from test_jobs import drained

import baton
from baton.testing import Server


def generator(job: object) -> Iterator[None]:
    yield


async def async_generator(job: object) -> AsyncIterator[None]:
    yield


def succeeded(job: object) -> object:
    future = concurrent.futures.Future[None]()
    future.set_result(None)
    return future


@pytest.mark.parametrize("handler", [generator, async_generator])
def test_generator_function_is_refused(baton_server: Server, client: baton.Client, name: str, handler: Any) -> None:
    for each in (client, baton_server.aio_client()):
        with pytest.raises(baton.Invalid, match="generator"):
            each.queue(name).worker(handler)
        with pytest.raises(baton.Invalid, match="generator"):
            each.worker({name: handler})


@pytest.mark.parametrize("work", [generator, async_generator, lambda job: concurrent.futures.Future()])
def test_returned_work_fails_the_job(client: baton.Client, name: str, work: Callable[[object], object]) -> None:
    jobs = client.queue(name)
    with jobs.worker(lambda job: work(job)), pytest.raises(baton.JobDead, match="the handler returned"):
        jobs.wait(jobs.push("x", attempts=1).id, PATIENCE)


@pytest.mark.parametrize("handler", [succeeded, lambda job: io.BytesIO()])
def test_result_of_finished_work_is_acknowledged(client: baton.Client, name: str, handler: baton.Handler) -> None:
    jobs = client.queue(name)
    jobs.push("x", attempts=1)
    with jobs.worker(handler):
        eventually(lambda: drained(jobs))
    assert jobs.dead() == []


@pytest.mark.parametrize("has_middleware", [False, True])
@pytest.mark.parametrize("work", [lambda: asyncio.sleep(0), lambda: asyncio.create_task(asyncio.sleep(0))])
def test_coroutine_that_returns_its_work_fails_the_job(
    baton_server: Server, name: str, work: Callable[[], object], has_middleware: bool
) -> None:
    async def handler(job: baton.aio.Job) -> object:
        return work()

    async def drop_result(job: baton.aio.Job, call_next: baton.aio.Handler) -> None:
        await call_next(job)

    async def main() -> None:
        async with baton_server.aio_client() as client:
            jobs = client.queue(name)
            pushed = await jobs.push("x", attempts=1)
            async with jobs.worker(handler, middleware=[drop_result] * has_middleware):
                with pytest.raises(baton.JobDead, match="the handler returned"):
                    await jobs.wait(pushed.id, PATIENCE)

    asyncio.run(main())
