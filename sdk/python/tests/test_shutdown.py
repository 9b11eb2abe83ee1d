"""close() and the work that is still running."""

import asyncio
import signal
import threading

import pytest
from support import KINDS, PATIENCE, Proxy, await_line, background, call, eventually, line, refusal, run_under

import baton
from baton.testing import Server


def begin_closing(client):
    closing = background(client.close)
    eventually(client._inner._engine().stopping.is_set)
    return closing


@pytest.mark.parametrize("kind", KINDS)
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
def test_close_timeout_signals_the_work_and_releases_only_the_rest(proxy, baton_server, other, name, kind, caplog):
    client = baton.Client(proxy.endpoint, close_timeout=0)
    other.lock(name + "-rest").acquire()
    background(client.lock(name + "-rest").acquire)
    await_line(baton_server, name + "-rest", 2)

    def work(held):
        background(client.close).result(PATIENCE)
        assert held.lost.is_set()
        assert len(line(baton_server, name + "-rest")) == 1
        assert [record for record in caplog.messages if "still in use" in record and repr(name) in record]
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
    with client.lock(name) as held:
        signal.raise_signal(signal.SIGUSR1)
        held.put(name, "still held")
    signal.signal(signal.SIGUSR1, previous)
    assert client.state == "closed"


def test_close_signals_a_bare_hold_and_waits_for_its_release(baton_server, name):
    client = baton_server.client(ttl=4 * PATIENCE, stop_margin=2 * PATIENCE, close_timeout=2 * PATIENCE)
    lock = client.lock(name)
    # The acquiring thread has ended, and has passed the hold on.
    held = background(lambda: lock.acquire() and lock.held).result(PATIENCE)
    session, closing = client.session_id, background(client.close)
    assert held.lost.wait(PATIENCE)
    assert len(line(baton_server, name)) == 1
    held.release()
    closing.result(PATIENCE)
    with pytest.raises(AssertionError, match="SESSION_EXPIRED"):
        call(baton_server, "/v1/session/renew", session=str(session))


def test_close_leaves_the_callers_own_bare_hold_to_expire(proxy, name, caplog):
    with baton.Client(proxy.endpoint) as client:
        client.lock(name).acquire()
    assert proxy.seen("/v1/session/close") + proxy.seen("/v1/session/release") == []
    assert [record for record in caplog.messages if "still in use" in record and repr(name) in record]


def test_a_bare_hold_stays_valid_while_close_waits_for_a_run(client, name):
    (bare := client.lock(name + "-bare")).acquire()
    with client.lock(name):
        closing = begin_closing(client)
        bare.held.put(name, "still held")
        bare.release()
    closing.result(PATIENCE)


def test_a_hold_that_was_released_in_the_background_is_not_in_use(proxy, name):
    proxy.rules["/v1/session/release"] = lambda _: refusal("OVERLOADED")
    with baton.Client(proxy.endpoint) as client:
        (lock := client.lock(name, background_release=True)).acquire()
        lock.release()
    assert proxy.seen("/v1/session/close")


def test_asyncio_close_fails_waiters_and_keeps_the_hold_of_an_ended_task(baton_server, name):
    async def main():
        client = baton_server.aio_client(ttl=4 * PATIENCE, close_timeout=0)
        await asyncio.create_task(client.lock(name).acquire())
        waiter = asyncio.create_task(client.lock(name).acquire())
        holder, _ = await asyncio.to_thread(await_line, baton_server, name, 2)
        await client.close()
        with pytest.raises(baton.Closed):
            await waiter
        assert line(baton_server, name) == [holder]

    asyncio.run(main())


def test_the_test_server_releases_the_holds_that_a_test_has_left(name):
    with Server() as server, Proxy(server.endpoint) as proxy:
        server.client(proxy.endpoint).lock(name).acquire()
        server.close()
        assert proxy.seen("/v1/session/close")
