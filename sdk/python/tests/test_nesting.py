"""The loss of an enclosing hold."""

import contextlib
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import KINDS, PATIENCE, await_line, background, expire_session, refusal, run_under

import baton


@pytest.mark.parametrize("inner", KINDS)
@pytest.mark.parametrize("outer", KINDS)
def test_loss_reaches_nested_work_of_another_client(baton_server, other, name, outer, inner):
    client = baton_server.client()

    def outer_work(_):
        def inner_work(held):
            client._run(lambda: client._inner._engine().write("/v1/session/close", {"session": session}))
            assert held.lost.wait(PATIENCE)
            with pytest.raises(baton.Lost):
                held.check()

        session = client._inner._engine()._session.id
        assert run_under(other, inner, name + "-inner", inner_work)

    run_under(client, outer, name, outer_work)
    client.close()


def test_nested_waiter_does_not_rejoin_with_a_new_session(baton_server, client, other, name):
    other.lock(name + "2").acquire()
    background(lambda: await_line(baton_server, name + "2", 2) and expire_session(baton_server, name))
    with pytest.raises(baton.Lost), client.lock(name), client.lock(name + "2", timeout=PATIENCE):
        pytest.fail("the nested block started")


def test_nested_write_fails_after_an_unnoticed_forced_release(baton_server, proxy, other, name):
    proxy.rules["/v1/session/watch"] = lambda request: refusal("OVERLOADED")
    with baton.Client(proxy.endpoint) as client, contextlib.suppress(baton.Lost):
        with client.lock(name) as outer, client.lock(name + "2") as inner:
            baton_server.revoke(outer)
            inner.put(name, "stale")
    assert len(proxy.seen("/v3/kv/txn")) == 1
    assert other.kv.get(name) is None


def test_nested_write_survives_a_concurrent_release_of_the_enclosing_hold(proxy, name):
    arrived, released = threading.Event(), threading.Event()
    with baton.Client(proxy.endpoint) as client, client.lock(name) as outer, client.lock(name + "2") as inner:
        proxy.once("/v3/kv/txn", lambda request: arrived.set() or (released.wait(PATIENCE) and proxy.forward(request)))
        writing = background(inner.put, name, "written")
        assert arrived.wait(PATIENCE)
        outer.release()
        released.set()
        writing.result(PATIENCE)
        assert client.kv.get(name).value == b"written"


def test_a_pool_thread_that_starts_inside_a_block_is_nested_only_with_its_context(client, name):
    def enclosing_holds():
        with client.lock(f"{name}-inner") as held:
            return len(held._inner._entry._enclosure.tenures)

    with ThreadPoolExecutor(1) as pool, client.lock(name):
        assert pool.submit(contextvars.copy_context().run, enclosing_holds).result(PATIENCE) == 1
        assert pool.submit(enclosing_holds).result(PATIENCE) == 0
