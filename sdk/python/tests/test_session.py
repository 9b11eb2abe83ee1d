"""Session rules under network faults, injected by a proxy in front of a real server."""

import threading
import time

import pytest
from support import PATIENCE, Mock, Proxy, await_line, background, eventually, expire_session, line, refusal, reply

import baton
from baton._core import session


def acquired(client, name):
    lock = client.lock(name)
    assert lock.acquire()
    return lock.held


def test_hold_outlives_its_ttl_and_broken_connections(proxy, other, name):
    with baton.Client(proxy.endpoint, ttl=3) as client, client.lock(name) as held:
        began = time.monotonic()
        proxy.drop_connections()
        eventually(lambda: time.monotonic() - began > 3.5)
        held.check()
        assert not other.lock(name).acquire(blocking=False)


def test_loss_fires_while_a_renewal_hangs_and_the_session_stays_until_release(proxy, name):
    unblock = threading.Event()
    # The server sees the renewals, so only the client's own deadline can end the hold.
    proxy.rules["/v1/session/renew"] = lambda request: proxy.forward(request) and unblock.wait(PATIENCE) and None
    with baton.Client(proxy.endpoint, ttl=2) as client:
        held = acquired(client, name)
        assert held.lost.wait(PATIENCE)
        unblock.set()
        client.capabilities()
        assert proxy.seen("/v1/session/close") + proxy.seen("/v1/session/release") == []
        with pytest.raises(baton.Lost) as raised:
            held.release()
        assert raised.value.code == "RENEWAL_FAILED"
        eventually(lambda: proxy.seen("/v1/session/close"))


def test_the_log_has_the_session_id_in_hexadecimal(
    client: baton.Client, name: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    acquired(client, name)
    later, expected = session.now() + 60, f"session {client.session_id:x} is lost"
    with monkeypatch.context() as patch:
        patch.setattr(session, "now", lambda: later)
        eventually(lambda: expected in caplog.text)


def test_a_paused_client_does_not_blame_the_server(
    client: baton.Client, name: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    acquired(client, name)
    later = session.now() + 60
    with monkeypatch.context() as patch:
        patch.setattr(session, "now", lambda: later)
        eventually(lambda: "is lost" in caplog.text)
    assert "is lost: this process was paused" in caplog.text


def test_check_reads_the_clock_and_the_session_is_never_revived(client, name, monkeypatch):
    held = acquired(client, name)
    later = session.now() + 10
    with monkeypatch.context() as patch:
        patch.setattr(session, "now", lambda: later)
        with pytest.raises(baton.Lost):
            held.check()
    with pytest.raises(baton.Lost):
        held.check()


def test_deadline_counts_from_when_the_renewal_was_sent(proxy, name):
    received = []

    def respond_late(request):
        received.append(session.now())
        proxy.rules["/v1/session/renew"] = lambda request: None
        time.sleep(0.2)
        return reply({"safe_ms": 600_000})

    proxy.rules["/v1/session/renew"] = respond_late
    with baton.Client(proxy.endpoint, ttl=6) as client:
        current = acquired(client, name)._inner._entry.session
        eventually(lambda: current._deadline > session.now() + 60)
        assert current._deadline <= received[0] + 600


def test_block_ends_with_lost_even_without_the_stream(baton_server, proxy, name):
    proxy.rules["/v1/session/watch"] = lambda request: None
    with baton.Client(proxy.endpoint) as client, pytest.raises(baton.Lost), client.lock(name) as held:
        baton_server.revoke(held)


def test_server_refuses_the_fenced_write_of_an_unaware_holder(baton_server, proxy, name):
    proxy.rules["/v1/session/watch"] = lambda request: None
    with baton.Client(proxy.endpoint) as client:
        held = acquired(client, name)
        baton_server.revoke(held)
        held.check()
        with pytest.raises(baton.Lost):
            held.put(name, "late")
        assert held.lost.is_set()
        assert client.kv.get(name) is None


def test_expired_session_loses_its_holds_and_its_waiters_join_again(baton_server, client, other, name):
    held = acquired(client, name + "-held")
    with other.lock(name):
        waiter = background(acquired, client, name)
        first = await_line(baton_server, name, 2)[1]["session"]
        expire_session(baton_server, name, position=1)
        assert held.lost.wait(PATIENCE)
        assert await_line(baton_server, name, 2)[1]["session"] != first
    waiter.result(PATIENCE).check()


def test_try_with_an_expired_session_is_not_busy(baton_server, proxy, name):
    proxy.rules["/v1/session/watch"] = lambda request: None
    with baton.Client(proxy.endpoint) as client:
        acquired(client, name)
        expire_session(baton_server, name)
        assert client.lock(name).acquire(blocking=False)


def test_wait_outlasts_an_outage(baton_server, proxy, other, name):
    with baton.Client(proxy.endpoint, ttl=2, command_timeout=2) as client:
        with other.lock(name):
            waiter = background(acquired, client, name)
            await_line(baton_server, name, 2)
            eventually(client.capabilities)
            proxy.cut()
            await_line(baton_server, name, 1)
            with pytest.raises(baton.Unavailable):
                client.capabilities()
        proxy.down = False
        assert waiter.result(PATIENCE).token > 0


@pytest.mark.parametrize("path", ["/v1/session/open", "/v1/session/acquire", "/v1/session/release"])
def test_lost_response_has_one_effect(baton_server, proxy, name, path):
    proxy.lose_next_response(path)
    with baton.Client(proxy.endpoint) as client:
        with client.lock(name):
            assert len(line(baton_server, name)) == 1
        assert line(baton_server, name) == []
    assert len(proxy.seen(path)) >= 2


def test_unanswered_acquire_is_released(baton_server, proxy, name):
    proxy.rules["/v1/session/acquire"] = lambda request: proxy.forward(request) and None
    with baton.Client(proxy.endpoint, command_timeout=2) as client:
        with pytest.raises(baton.Unavailable):
            client.lock(name).acquire()
        await_line(baton_server, name, 0)
        assert proxy.seen("/v1/session/release")


def test_delayed_try_has_no_effect_after_its_retry_was_busy(baton_server, proxy, other, name):
    proxy.once("/v1/session/acquire", lambda request: None)
    with baton.Client(proxy.endpoint) as client:
        with other.lock(name):
            assert not client.lock(name).acquire(blocking=False)
        proxy.forward(proxy.seen("/v1/session/acquire")[0])
        assert line(baton_server, name) == []


def test_stale_id_is_replaced(proxy, name):
    proxy.once("/v1/session/acquire", lambda request: refusal("STALE_HOLD_ID"))
    with baton.Client(proxy.endpoint) as client, client.lock(name):
        assert {request.body["id"] for request in proxy.seen("/v1/session/acquire")} == {"1", "2"}


def serve_slowly(request):
    """Grants every lock, at a pace at which 100 requests take the connection pool more than 6 s."""
    if request.path == "/v1/session/open":
        return reply({"session": "1", "ttl_ms": 600_000, "safe_ms": 600_000})
    if request.path == "/v1/session/watch":
        return refusal("OVERLOADED")
    if request.path.endswith("/batch"):
        return refusal("UNSUPPORTED")
    time.sleep(0.5 if request.path == "/v1/session/acquire" else 0)
    return reply({"state": "HELD", "fencing_token": "1"})


@pytest.mark.parametrize("timeout", [None, 0])
def test_backlog_of_acquisitions_is_not_an_outage(timeout):
    with Mock(serve_slowly) as mock, baton.Client(mock.endpoint, command_timeout=3) as client:
        results = [background(client.lock(str(index), timeout=timeout).acquire) for index in range(100)]
        assert {result.result(PATIENCE) for result in results} == {True}


def test_late_waiting_response_does_not_undo_a_grant(baton_server, proxy, other, name):
    blocker = acquired(other, name)

    def grant_first(request):
        response = proxy.forward(request)
        blocker.release()
        eventually(lambda: client._inner._engine()._session._entries[1].granted.is_set())
        return response

    proxy.once("/v1/session/acquire", grant_first)
    with baton.Client(proxy.endpoint) as client, client.lock(name, timeout=PATIENCE) as held:
        assert held.token > blocker.token


def test_undelivered_release_is_retried_in_the_background(baton_server, proxy, name):
    proxy.rules["/v1/session/release"] = lambda request: reply(b"", 502)
    with baton.Client(proxy.endpoint, ttl=600, command_timeout=2) as client:
        acquired(client, name).release()
        assert len(line(baton_server, name)) == 1
        proxy.rules.clear()
        await_line(baton_server, name, 0)


def test_close_fails_holders_and_waiters_and_frees_only_the_waiters(baton_server, name):
    client = baton_server.client(ttl=600, close_timeout=0)
    held = acquired(client, name)
    waiter = background(acquired, client, name)
    holder, _ = await_line(baton_server, name, 2)
    client.close()
    assert line(baton_server, name) == [holder]
    assert isinstance(waiter.exception(PATIENCE), baton.Closed)
    assert held.lost.is_set()
    with pytest.raises(baton.Lost):
        held.release()
    with pytest.raises(baton.Closed):
        client.lock(name).acquire()


def test_watch_follows_a_renewal_after_a_failover(baton_server, proxy, name, monkeypatch):
    # On a slow machine the cut can precede the stream's first message, which looks like a buffering proxy.
    monkeypatch.setattr("baton._core.session._BLOCKED_STREAM_DELAY", 0.01)
    with Proxy(baton_server.endpoint) as second, baton.Client([proxy.endpoint, second.endpoint], ttl=3) as client:
        with client.lock(name):
            eventually(lambda: proxy.seen("/v1/session/watch"))
            proxy.cut()
            eventually(lambda: second.seen("/v1/session/watch"))
            assert second.requests[0].path == "/v1/session/renew"


def test_name_warning_is_logged_once_for_each_text(proxy, other, name, caplog):
    def watch(request):
        eventually(lambda: proxy.seen("/v1/session/acquire"))
        statuses = [{"state": "WAITING", "warning": text} for text in ("a", "a", "b", "", "b")] + [{"state": "LOST"}]
        return reply({"result": {"holds": [{"id": "1", **status} for status in statuses]}})

    proxy.once("/v1/session/watch", watch)
    with other.lock(name), baton.Client(proxy.endpoint) as client, pytest.raises(baton.Lost):
        client.lock(name).acquire()
    assert caplog.messages == ["a", "b"]
