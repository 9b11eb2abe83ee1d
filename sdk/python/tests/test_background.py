"""Unexpected failures of the client's own tasks."""

import asyncio
import logging

import pytest
from support import PATIENCE, await_line, background, dead_endpoint, eventually

import baton
from baton._core.hold import Entry
from baton._core.transport import Transport


def break_method(monkeypatch, owner, method, failures):
    original = getattr(owner, method)

    def broken(*arguments, **options):
        for error in failures:
            raise error
        return original(*arguments, **options)

    monkeypatch.setattr(owner, method, broken)


def test_waiter_is_granted_after_the_watch_has_failed(baton_server, client, other, name, monkeypatch, caplog):
    with other.lock(name):
        waiter = background(client.lock(name).acquire)
        await_line(baton_server, name, 2)
        break_method(monkeypatch, Entry, "merge", iter([MemoryError()]))
    assert waiter.result(PATIENCE)
    assert "MemoryError" in caplog.text


def test_release_is_delivered_after_its_task_has_failed(baton_server, client, name, monkeypatch):
    with client.lock(name):
        break_method(monkeypatch, Transport, "send", iter([MemoryError(), MemoryError()]))
    await_line(baton_server, name, 0)


def test_view_reloads_after_its_task_has_failed(client, name, monkeypatch):
    with client.config(name) as view:
        break_method(monkeypatch, view._inner, "_decode", iter([MemoryError()]))
        client.kv.put(name + "k", "v")
        eventually(lambda: view.current == {"k": "v"})


@pytest.mark.parametrize("error", [MemoryError, SystemExit])
def test_session_ends_if_its_watch_cannot_restart(baton_server, client, name, monkeypatch, error):
    monkeypatch.setattr("baton._core.session._MAX_RESTARTS", 1, raising=False)
    (lock := client.lock(name)).acquire()
    break_method(monkeypatch, Entry, "merge", [error])
    baton_server.revoke(lock.held)
    assert lock.held.lost.wait(PATIENCE)
    with pytest.raises(baton.Lost, match="background task"):
        lock.release()


def test_session_ends_after_its_tasks_are_cancelled(baton_server, name):
    async def main():
        async with baton_server.aio_client(ttl=2) as client:
            await (lock := client.lock(name)).acquire()
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()
            assert await lock.held.lost.wait(PATIENCE)

    asyncio.run(main())


def test_failing_logger_does_not_prevent_a_failover(baton_server, name, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "baton")
    break_method(monkeypatch, logging.getLogger("baton"), "handle", [RuntimeError()])
    with dead_endpoint() as dead, baton.Client([dead, baton_server.endpoint]) as client:
        assert client.counter(name).get() == 0
