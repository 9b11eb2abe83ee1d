import asyncio
import contextvars
import os
import threading

import pytest
from support import PATIENCE, await_line, background, call, eventually, line

import baton


def enter(lock):
    with lock as held:
        return held.token


def test_threads_of_one_client_exclude_each_other_with_growing_tokens(client, name):
    events, shared = [], client.lock(name)

    def contend(lock):
        for _ in range(5):
            with lock as held:
                events.append(held.token)
                client.capabilities()
                events.append(held.token)

    for contender in [background(contend, lock) for lock in (shared, shared, client.lock(name), client.lock(name))]:
        contender.result(PATIENCE)
    assert events == sorted(events)
    assert len(set(events)) == 20


@pytest.mark.parametrize("timeout", [0, 0.1])
def test_busy_leaves_nothing_in_the_wait_queue(baton_server, client, other, name, timeout):
    with other.lock(name):
        with pytest.raises(baton.Busy):
            enter(client.lock(name, timeout=timeout))
        assert len(line(baton_server, name)) == 1


def test_exception_releases_and_propagates(client, other, name):
    with pytest.raises(KeyError), client.lock(name):
        raise KeyError
    assert other.lock(name).acquire(blocking=False)


def test_second_release_does_not_harm_the_successor(baton_server, client, name):
    lock = client.lock(name)
    lock.acquire()
    first = lock.held
    first.release()
    lock.acquire()
    first.release()
    assert [int(place["fencing_token"]) for place in line(baton_server, name)] == [lock.held.token]
    with pytest.raises(baton.Lost, match="released"):
        first.check()


def test_hold_can_be_released_before_its_block_ends(client, other, name):
    with client.lock(name) as held:
        held.release()
        assert other.lock(name).acquire(blocking=False)


def test_nesting_is_a_deadlock(client, name):
    with client.lock(name) as outer:
        with pytest.raises(baton.Deadlock):
            enter(client.lock(name))
        outer.check()


def test_open_block_of_a_pooled_thread_does_not_enclose_its_next_request(client, name):
    lock = client.lock(name, timeout=0.1)
    contextvars.copy_context().run(lock.__enter__)
    with pytest.raises(baton.Busy):
        contextvars.copy_context().run(lock.__enter__)
    lock.__exit__(None, None, None)


def test_nesting_is_detected_through_a_block_of_another_client(client, other, name):
    with client.lock(name), other.lock(name + "2"), pytest.raises(baton.Deadlock), client.lock(name):
        pass


@pytest.mark.parametrize("suffix", ["", "2"])
def test_fenced_write_into_the_wait_queue_is_invalid(client, name, suffix):
    with client.lock(name, also=[name + "2"]) as held, pytest.raises(baton.Invalid, match="would block the wait queue"):
        held.put(f"{name}{suffix}/status", "shipped")


def test_deadlock_between_clients_is_detected(baton_server, client, other, name):
    def in_order():
        with other.lock(name + "a"):
            enter(other.lock(name + "b"))

    with client.lock(name + "b"):
        rival = background(in_order)
        await_line(baton_server, name + "b", 2)
        with pytest.raises(baton.Deadlock):
            enter(client.lock(name + "a"))
    rival.result(PATIENCE)


def test_rlock_is_held_until_the_outermost_block_ends(client, other, name):
    lock = client.rlock(name)
    with lock as outer:
        assert enter(lock) == outer.token
        assert not other.lock(name).acquire(blocking=False)
    assert other.lock(name).acquire(blocking=False)


def test_also_acquires_all_or_none(client, other, name):
    with other.lock(name + "b"):
        assert not client.lock(name + "a", also=[name + "b"]).acquire(blocking=False)
        enter(other.lock(name + "a", timeout=0))
    with client.lock(name + "a", also=[name + "b"]):
        assert not other.lock(name + "b").acquire(blocking=False)


def test_readers_share_and_exclude_a_writer(client, other, name):
    with client.rwlock(name).read, other.rwlock(name, timeout=0).read:
        assert not client.rwlock(name).write.acquire(blocking=False)
    with client.rwlock(name).write:
        assert not other.rwlock(name).read.acquire(blocking=False)


def test_raising_the_limit_admits_a_waiter(baton_server, client, name):
    semaphore = client.semaphore(name, 3, permits=2)
    with semaphore:
        waiter = background(enter, semaphore)
        assert not await_line(baton_server, name, 2, "semaphore")[1].get("holds")
        semaphore.set_limit(4)
        waiter.result(PATIENCE)


def test_lowering_the_limit_below_a_request_is_a_conflict(baton_server, client, name):
    semaphore = client.semaphore(name, 2)
    with semaphore:
        waiter = background(enter, client.semaphore(name, 2, permits=2))
        await_line(baton_server, name, 2, "semaphore")
        semaphore.set_limit(1)
    assert isinstance(waiter.exception(PATIENCE), baton.Conflict)


def test_revoked_hold_is_signalled(baton_server, client, name):
    lock, called = client.lock(name), threading.Event()
    lock.acquire()
    lock.held.on_lost(called.set)
    assert baton_server.revoke(lock.held)
    assert lock.held.lost.wait(PATIENCE)
    assert called.wait(PATIENCE)
    assert not lock.locked()
    with pytest.raises(baton.Lost) as raised:
        lock.release()
    assert raised.value.code == "RELEASED"


def test_own_exception_takes_precedence_over_lost(baton_server, client, name):
    with pytest.raises(KeyError), client.lock(name) as held:
        raise KeyError(baton_server.revoke(held))


def test_removed_waiter_fails_with_lost(baton_server, client, name):
    with client.lock(name):
        waiter = background(enter, client.lock(name))
        token = await_line(baton_server, name, 2)[1]["fencing_token"]
        call(baton_server, "/v1/release", lock=name, fencing_token=token)
        assert isinstance(waiter.exception(PATIENCE), baton.Lost)


def test_release_request_is_advisory(baton_server, client, name):
    with client.lock(name) as held:
        call(baton_server, "/v1/ask-to-release", lock=name, reason="deploy")
        assert held.release_requested.wait(PATIENCE)
        held.check()


def test_fenced_writes_pass_a_write_guard(baton_server, client, name):
    call(baton_server, "/v1/guard/add", prefix=f"data-{name}/", lock=name)
    with client.lock(name) as held:
        held.put(f"data-{name}/a", "1")
        held.write(put={f"data-{name}/b": b"2", f"data-{name}/c": "3"}, delete=[f"data-{name}/a"])
        held.delete(f"data-{name}/c")
    assert [found.value for found in client.kv.list(f"data-{name}/")] == [b"2"]


def test_holder_is_labelled_with_its_pid(baton_server, client, name):
    with client.lock(name):
        assert f" pid {os.getpid()}: " in line(baton_server, name)[0]["label"]


@pytest.mark.parametrize("arguments", [{"name": ""}, {"name": "a/"}, {"name": b"a"}, {"timeout": -2}, {"also": "ab"}])
def test_bad_argument_is_invalid(client, arguments):
    with pytest.raises(baton.Invalid):
        enter(client.lock(**{"name": "a", **arguments}))


def test_leader_campaigns_again_only_after_its_work_has_ended(baton_server, client, name):
    tokens = []

    def lead(held):
        tokens.append(held.token)
        if len(tokens) == 1:
            baton_server.revoke(held)
            assert held.lost.wait(PATIENCE)
            assert line(baton_server, name, "election") == []
            held.check()
        return "done"

    assert client.election(name).run(lead) == "done"
    assert tokens[0] < tokens[1]
    assert client.election(name).leader() is None


def test_leader_campaigns_again_after_a_write_meets_an_outage(proxy, name):
    def lead(held):
        tokens.append(held.token)
        if len(tokens) == 1:
            held.put(name, "checkpoint")

    tokens = []
    proxy.rules["/v3/kv/txn"] = lambda request: None
    with baton.Client(proxy.endpoint, command_timeout=1) as client:
        client.election(name).run(lead)
    assert tokens[0] < tokens[1]


def test_close_waits_for_the_leader_and_ends_waiting_candidates(baton_server, client, name):
    def lead(held):
        assert held.lost.wait(PATIENCE)
        still_leading.append(line(baton_server, name, "election")[0]["fencing_token"] == str(held.token))

    still_leading = []
    candidates = [background(client.election(name).run, lead) for _ in range(2)]
    await_line(baton_server, name, 2, "election")
    eventually(lambda: client._inner._engine()._work)
    client.close()
    assert still_leading == [True]
    assert [candidate.result(PATIENCE) for candidate in candidates] == [None, None]


def test_leader_that_closes_its_client_is_not_succeeded_until_its_work_has_ended(client, other, name):
    rival = other.election(name).campaign()

    def lead(held):
        client.close()
        assert held.lost.is_set()
        assert not rival.acquire(blocking=False)

    assert client.election(name).run(lead) is None
    assert rival.acquire(blocking=False)


def test_observer_follows_proclamations_and_resignation(client, other, name):
    with other.election(name).observe() as view:
        leaders = iter(view)
        assert next(leaders) is None
        with client.election(name).campaign("a") as held:
            assert next(leaders).value == "a"
            held.proclaim("b")
            assert next(leaders).value == "b"
            assert other.election(name).leader().token == held.token
        assert next(leaders) is None
    assert list(leaders) == []


def test_status_lists_holders_and_waiters(baton_server, client, other, name):
    with client.semaphore(name, 3, permits=2, value="first") as held:
        waiter = background(other.semaphore(name, 3, permits=3).acquire)
        await_line(baton_server, name, 2, "semaphore")
        status = other.semaphore(name, 3).status()
    assert waiter.result(PATIENCE)
    assert [(each.token, each.value, each.permits) for each in status.holders] == [(held.token, "first", 2)]
    assert ([each.permits for each in status.waiters], status.limit) == ([3], 3)


def test_ask_to_release_signals_the_holder(client, other, name):
    with client.lock(name) as held:
        assert other.lock(name).ask_to_release("deploying") == 1
        assert held.release_requested.wait(PATIENCE)


def test_uncontended_lock_starts_no_task(client, name, monkeypatch):
    started, create_task = [], asyncio.BaseEventLoop.create_task
    caller = contextvars.ContextVar("caller", default=False)

    def record(loop, coroutine, **options):
        if caller.get():
            started.append(coroutine)
        return create_task(loop, coroutine, **options)

    assert client.health(PATIENCE).healthy
    monkeypatch.setattr(asyncio.BaseEventLoop, "create_task", record)
    # The session's own tasks have an earlier context.
    caller.set(True)
    with client.lock(name):
        pass
    assert started == []
