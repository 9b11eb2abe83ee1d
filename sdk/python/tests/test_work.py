"""Work under a hold is told to stop before the hold passes on."""

import asyncio
import contextlib
import json
import threading
import types

import pytest
from support import KINDS, PATIENCE, background, connect, eventually, line, reply, run_under

import baton

# No wait of one stop margin can end before a test's patience does.
WIDE_MARGIN = {"ttl": 4 * PATIENCE, "stop_margin": 2 * PATIENCE}


@pytest.mark.parametrize("kind", KINDS)
def test_a_handle_ends_with_its_run_and_that_is_no_loss(client, name, kind):
    handles = []
    assert run_under(client, kind, name, handles.append) is None
    assert handles[0].lost.is_set()
    with pytest.raises(baton.Lost):
        handles[0].check()


def test_a_failed_block_signals_its_child_work(client, name):
    with contextlib.suppress(ZeroDivisionError), client.lock(name) as held:
        raise ZeroDivisionError
    assert held.lost.is_set()


def test_an_inner_block_of_a_reentrant_lock_ends_nothing(client, name):
    with (lock := client.rlock(name)) as held:
        with lock:
            pass
        assert not held.lost.is_set()


def test_the_owners_release_inside_an_asyncio_block_signals_without_cancelling(baton_server, name):
    async def main():
        async with baton_server.aio_client() as client, client.lock(name) as held:
            await held.release()
            assert held.lost.is_set()
            await client.kv.get(name)

    asyncio.run(main())


def test_a_leader_that_runs_again_has_ended_its_earlier_run(baton_server, name):
    terms = []

    def lead(term):
        terms.append(term)
        if len(terms) == 1:
            raise baton.Unavailable("another cluster is down")
        first = terms[0]
        assert (first.token, first.lost.is_set(), first.time_left) == (term.token, True, 0)
        for call in (first.check, first.resume, lambda: first.put(name, "stale"), lambda: first.hand_over("b")):
            with pytest.raises(baton.Lost):
                call()
        first.release()
        term.put(name, "current")
        return "done"

    with baton_server.client(session_grace=PATIENCE) as client:
        assert client.election(name).run(lead) == "done"


def test_a_failed_leader_keeps_its_term_while_its_work_stops(baton_server, other, name):
    async def main():
        terms = asyncio.Queue()

        async def lead(term):
            terms.put_nowait(term)
            raise baton.Unavailable("another cluster is down")

        async with baton_server.aio_client(**WIDE_MARGIN) as client:
            campaign = asyncio.create_task(client.election(name).run(lead))
            assert await (term := await terms.get()).lost.wait(PATIENCE)
            # A release would have been sent before these calls.
            for _ in range(5):
                assert (await client.election(name).leader()).token == term.token
            campaign.cancel()
            await asyncio.wait([campaign])

    asyncio.run(main())


def test_a_release_waits_for_the_holds_listeners_in_order(baton_server, name):
    seen = []
    with baton_server.client(**WIDE_MARGIN) as client, client.lock(name) as held:
        held.on_lost(lambda: seen.append([len(line(baton_server, name)) for _ in range(5)][-1]))
        held.on_lost(lambda: seen.append("second"))
    assert seen == [1, "second"]


def test_a_hung_listener_delays_a_release_only_by_the_stop_margin(baton_server, client, name):
    done = threading.Event()
    with client.lock(name) as held:
        held.on_lost(lambda: done.wait(2 * PATIENCE))
    assert line(baton_server, name) == []
    done.set()


def test_the_listeners_of_different_holds_run_concurrently(baton_server, client, name):
    together = threading.Barrier(4, timeout=PATIENCE)
    for index in range(2):
        (lock := client.lock(f"{name}-{index}")).acquire()
        lock.held.on_lost(together.wait)
        baton_server.revoke(lock.held)
    candidate = client.election(name).candidate(on_change=lambda is_leader: is_leader and together.wait())
    together.wait()
    candidate.close()


def test_a_listener_that_never_runs_needs_no_thread(client, name):
    with client.lock(name) as held:
        held.on_lost(lambda: None)
        held.put(name, "after the subscription")
        assert not client._run.loop.callbacks._threads


def test_a_listeners_thread_exits_when_idle_and_is_replaced(client, name):
    threads = []
    for _ in range(2):
        with client.lock(name) as held:
            held.on_lost(lambda: threads.append(threading.current_thread()))
        thread = eventually(lambda: threads).pop()
        thread.join(PATIENCE)
        assert not thread.is_alive()


def test_a_listener_can_release_its_hold_and_close_the_client(baton_server, name):
    client, done = baton_server.client(**WIDE_MARGIN), threading.Event()
    (lock := client.lock(name)).acquire()
    held = lock.held

    def stop():
        client.close()
        with contextlib.suppress(baton.Lost):
            held.release()
        done.set()

    held.on_lost(stop)
    baton_server.revoke(held)
    assert done.wait(PATIENCE)
    eventually(lambda: client.state == "closed")


def test_the_owner_releases_silently(client, name):
    (lock := client.lock(name)).acquire()
    held = lock.held
    lock.release()
    assert not held.lost.is_set()


@pytest.mark.parametrize("through", ["lock", "hold"])
def test_a_release_by_another_thread_signals_the_owner_first(proxy, name, through):
    with baton.Client(proxy.endpoint) as client:
        (lock := client.lock(name)).acquire()
        held, signalled = lock.held, []
        proxy.once("/v1/session/release", lambda sent: signalled.append(held.lost.is_set()) or proxy.forward(sent))
        background((lock if through == "lock" else held).release).result(PATIENCE)
        assert signalled == [True]


def test_a_block_whose_hold_another_thread_has_released_ends_with_lost(client, name):
    with pytest.raises(baton.Lost, match="another thread"), client.lock(name) as held:
        background(held.release).result(PATIENCE)


def test_a_release_in_reaction_to_the_end_of_a_run_is_no_loss(baton_server, name):
    with baton_server.client(**WIDE_MARGIN) as client, client.lock(name) as held:
        held.on_lost(held.release)


def test_a_thread_with_the_id_of_the_ended_owner_is_not_the_owner(client, name, monkeypatch):
    reused = {"get_ident": lambda: 1, "current_thread": threading.current_thread}
    monkeypatch.setattr("baton._core.threads.threading", types.SimpleNamespace(**reused))
    lock = client.lock(name)
    held = background(lambda: lock.acquire() and lock.held).result(PATIENCE)
    background(lock.release).result(PATIENCE)
    assert held.lost.is_set()


def test_a_release_by_another_task_cancels_the_block(baton_server, name):
    async def main():
        async with baton_server.aio_client() as client, client.lock(name) as held:
            await asyncio.create_task(held.release())
            pytest.fail("the block went on")

    with pytest.raises(baton.Lost, match="another thread or task"):
        asyncio.run(main())


def test_a_warning_of_a_grant_is_logged_once(baton_server, proxy, name, caplog):
    def warn(request):
        with connect(baton_server.endpoint) as connection:
            connection.request("POST", request.path, json.dumps(request.body))
            return reply({**json.load(connection.getresponse()), "warning": "the limits differ"})

    proxy.rules["/v1/session/acquire"] = warn
    with baton.Client(proxy.endpoint) as client:
        for _ in range(2):
            with client.semaphore(name, 1):
                pass
    assert caplog.messages.count("the limits differ") == 1


def test_a_semaphore_with_another_stored_limit_says_so(client, name, caplog):
    for limit in (10, 1):
        with client.semaphore(name, limit):
            pass
    assert len([message for message in caplog.messages if name in message]) == 1


def test_a_semaphore_does_not_disagree_with_the_limit_that_it_has_set(client, name, caplog):
    (semaphore := client.semaphore(name, 10)).set_limit(1)
    with semaphore:
        assert not [message for message in caplog.messages if name in message]
