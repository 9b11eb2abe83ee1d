"""close() and the work that is still running."""

import asyncio
import signal
import threading

import pytest
from support import KINDS, PATIENCE, await_line, background, eventually, line, run_under

import baton


def begin_closing(client):
    closing = background(client.close)
    eventually(client._inner._engine().stopping.is_set)
    return closing


@pytest.mark.parametrize("kind", [*KINDS, "bare"])
def test_close_waits_for_running_work_and_serves_its_acquisitions(client, name, kind):
    closing = []

    def work(_):
        closing.append(begin_closing(client))
        # This waiter is not part of the work.
        assert isinstance(background(client.lock(name + "2").acquire).exception(PATIENCE), baton.Closed)
        with client.lock(name + "3") as inner:
            inner.put(name, "written")
        assert not closing[0].done()

    run_under(client, kind, name, work)
    closing[0].result(PATIENCE)


@pytest.mark.parametrize("kind", [*KINDS, "bare"])
def test_close_timeout_signals_the_work_and_releases_only_the_rest(proxy, baton_server, name, kind, caplog):
    client = baton.Client(proxy.endpoint, close_timeout=0)
    background(client.lock(name + "-rest").acquire).result(PATIENCE)

    def work(held):
        background(client.close).result(PATIENCE)
        assert held.lost.is_set()
        assert line(baton_server, name + "-rest") == []
        assert [record for record in caplog.messages if "still running" in record and repr(name) in record]
        assert proxy.seen("/v1/session/close") + proxy.seen("/v1/shards/release") + proxy.seen("/v1/queue/return") == []
        # A shard worker also leaves its group.
        released = {hold for each in proxy.seen("/v1/session/release") for hold in each.body["ids"]}
        assert len(released) == (2 if kind == "shard" else 1)

    run_under(client, kind, name, work)


def test_longer_grace_period_extends_the_close_timeout(baton_server, other, name):
    client, started = baton_server.client(close_timeout=0), threading.Event()

    def handler(job):
        started.set()
        job.lost.wait(PATIENCE)
        job.check()

    client.queue(name).push("x")
    client.queue(name).worker(handler, grace=0.2)
    assert started.wait(PATIENCE)
    client.close()
    assert other.queue(name).stats().available == 1


def test_close_from_a_signal_handler_finishes_when_the_interrupted_block_ends(baton_server, client, name):
    previous = signal.signal(signal.SIGUSR1, lambda *_: client.close())
    client.lock(name + "-bare").acquire()
    with client.lock(name) as held:
        signal.raise_signal(signal.SIGUSR1)
        held.put(name, "still held")
    signal.signal(signal.SIGUSR1, previous)
    assert line(baton_server, name + "-bare") == []


def test_asyncio_close_waits_for_the_holds_of_live_tasks_only(baton_server, name):
    async def main():
        client = baton_server.aio_client(close_timeout=2 * PATIENCE)

        async def take(lock):
            await lock.acquire()

        await asyncio.create_task(take(client.lock(name + "-ended")))
        lock = client.lock(name)
        await lock.acquire()
        waiter = asyncio.create_task(take(lock))
        await asyncio.to_thread(await_line, baton_server, name, 2)
        closing = asyncio.create_task(client.__aexit__())
        with pytest.raises(baton.Closed):
            await waiter
        await lock.held.put(name, "still held")
        await lock.release()
        await asyncio.wait_for(closing, PATIENCE)
        assert line(baton_server, name + "-ended") == []

    asyncio.run(main())
