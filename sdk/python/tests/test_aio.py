"""The behaviour that is specific to asyncio. The threaded tests cover the shared implementation."""

import asyncio
import contextlib
import inspect
import threading
import time

import pytest
from support import PATIENCE, await_line, expire_session, line

import baton


@pytest.fixture
def run(baton_server):
    """Runs a coroutine function with a client, and verifies that closing the client leaves no task."""

    def run(test, **options):
        async def main():
            async with baton_server.aio_client(**options) as client:
                await test(client)
            assert asyncio.all_tasks() == {asyncio.current_task()}

        asyncio.run(main())

    return run


async def forever():
    await asyncio.sleep(PATIENCE)
    pytest.fail("the task was not cancelled")


def test_tasks_exclude_each_other_without_threads(run, name):
    async def test(client):
        events, lock, threads = [], client.lock(name), set(threading.enumerate())

        async def contend():
            async with lock as held:
                events.append(held.token)
                await asyncio.sleep(0.001)
                events.append(held.token)
                assert set(threading.enumerate()) <= threads

        await asyncio.gather(*(contend() for _ in range(30)))
        assert (events, len(set(events))) == (sorted(events), 30)

    run(test)


def test_loss_cancels_the_block_and_surfaces_as_lost(baton_server, run, name):
    async def test(client):
        with pytest.raises(baton.Lost):
            async with client.lock(name) as held:
                await asyncio.gather(asyncio.to_thread(baton_server.revoke, held), forever())
        await asyncio.sleep(0.01)
        assert asyncio.current_task().cancelling() == 0

    run(test)


def test_inner_block_does_not_swallow_the_loss_of_the_outer_one(baton_server, run, name):
    async def test(client):
        async def nested():
            async with client.lock(name):
                with contextlib.suppress(baton.Lost):
                    async with client.lock(name + "-inner"):
                        expire_session(baton_server, name)
                        await forever()
                await forever()

        with pytest.raises(baton.Lost):
            await nested()

    run(test)


def test_outside_cancellation_releases_and_stays_a_cancellation(baton_server, run, name):
    async def test(client):
        async def hold():
            async with client.lock(name):
                asyncio.current_task().cancel()
                await forever()

        with pytest.raises(asyncio.CancelledError):
            await asyncio.create_task(hold())
        assert line(baton_server, name) == []

    run(test)


def test_cancellation_at_any_step_leaves_the_lock_free(baton_server, run, name):
    async def test(client):
        async def use():
            async with client.lock(name):
                pass

        await use()
        for steps in range(0, 400, 3):
            task = asyncio.create_task(use())
            for _ in range(steps):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() or task.exception() is None
            await asyncio.to_thread(await_line, baton_server, name, 0)

    run(test)


def test_nesting_is_a_deadlock_but_a_child_task_waits(baton_server, run, name):
    async def test(client):
        async def use():
            async with client.lock(name):
                pass

        async with client.lock(name):
            with pytest.raises(baton.Deadlock):
                await use()
            child = asyncio.create_task(use())
            await asyncio.to_thread(await_line, baton_server, name, 2)
        await child

    run(test)


def test_first_check_after_a_blocked_loop_fails(run, name):
    async def test(client):
        lock = client.lock(name)
        await lock.acquire()
        time.sleep(2)  # noqa: ASYNC251
        with pytest.raises(baton.Lost):
            lock.held.check()
        with pytest.raises(baton.Lost):
            await lock.release()

    run(test, ttl=2)


def test_leader_is_cancelled_and_campaigns_again(baton_server, run, name):
    async def test(client):
        tokens = []

        async def lead(held):
            tokens.append(held.token)
            if len(tokens) == 1:
                baton_server.revoke(held)
                await forever()
            return tokens

        first, second = await client.election(name).run(lead)
        assert first < second

    run(test)


def test_cancelling_work_cancels_the_handler_after_the_grace_period(run, name):
    async def test(client):
        jobs, started = client.queue(name), asyncio.Event()

        async def handler(job):
            started.set()
            await forever()

        await jobs.push("x")
        working = asyncio.create_task(jobs.work(handler, grace=0.05))
        await started.wait()
        working.cancel()
        await asyncio.wait([working])
        assert (await jobs.stats()).available == 1

    run(test)


def test_view_is_an_async_iterator(run, name):
    async def test(client):
        seen = []
        async with client.service(name).watch() as view:
            async for instances in view:
                seen.append(len(instances))
                await (view.close() if instances else client.service(name).register("a:1"))
        assert seen == [0, 1]

    run(test)


def test_hold_acquired_through_wait_for_belongs_to_the_caller(run, name):
    async def test(client):
        lock = client.rlock(name)
        await asyncio.wait_for(lock.acquire(), PATIENCE)
        lock.held.check()
        await lock.release()

    run(test)


@pytest.mark.parametrize("method", [baton.aio.Client.close, baton.aio.Lock.acquire, baton.aio.Lock.release])
def test_frameworks_recognize_coroutine_functions(method):
    assert inspect.iscoroutinefunction(method)


def test_a_leader_runs_a_task_once_under_a_watch(run, name):
    async def task(hold):
        await hold.put(f"fenced-{name}", "x")
        return "done"

    async def test(client):
        async with client.election(name).candidate() as candidate, client.kv.watch(f"fenced-{name}") as watch:
            await candidate.wait_for_leadership(PATIENCE)
            assert await client.once(name).run(task) == b"done"
            assert (await watch.__anext__()).value == b"x"
        assert await client.election(name).leader() is None

    run(test)
