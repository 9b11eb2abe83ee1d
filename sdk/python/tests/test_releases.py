"""Pending releases, the withdrawal of a waiter, and what renewals report."""

import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from support import PATIENCE, Proxy, Seen, await_line, background, eventually, line, refusal, reply, shorten_ttl
from test_hedges import hang

import baton
from baton._core import releases, timing
from baton._core.session import Session
from baton.testing import Server

ACQUIRE, RELEASE, RENEW, WATCH = (f"/v1/session/{call}" for call in ("acquire", "release", "renew", "watch"))
BAD_GATEWAY = reply(b"", 502)


@pytest.fixture
def client(proxy: Proxy) -> Iterator[baton.Client]:
    with baton.Client(proxy.endpoint, ttl=600, command_timeout=3600, close_timeout=0) as client:
        yield client


@pytest.fixture
def time_out(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Returns a function that ends the wait in the queue, as the timeout does, but with a longer allowance."""
    due = threading.Event()

    async def await_grant(*arguments: object) -> bool:
        while not due.is_set():
            await timing.wait_any(timing.now() + 0.01)
        return False

    monkeypatch.setattr(Session, "await_grant", await_grant)
    return due.set


def leave_pending(proxy: Proxy, client: baton.Client, name: str, **options: Any) -> None:
    proxy.rules[RELEASE] = lambda request: BAD_GATEWAY
    with client.lock(name, background_release=True, **options):
        pass
    eventually(lambda: not client._inner._engine()._releasing.untaken)


@pytest.fixture
def lingering(client: baton.Client, name: str, monkeypatch: pytest.MonkeyPatch) -> baton.Hold:
    """A hold of the lock `name`, whose release lingers for an hour."""
    monkeypatch.setattr(releases, "_LINGER", 3600)
    monkeypatch.setattr(releases, "_TAKEN_LINGER", 3600)
    with client.lock(name, background_release=True) as held:
        return held


@pytest.mark.parametrize("also", [False, True])
def test_acquisition_carries_the_pending_releases_of_its_names(
    proxy: Proxy, client: baton.Client, name: str, also: bool
) -> None:
    leave_pending(proxy, client, name + "2" if also else name, also=[name] if also else [])
    leave_pending(proxy, client, name + "-unrelated")
    assert client.lock(name).acquire(blocking=False)
    assert proxy.seen(ACQUIRE)[-1].body["releases"] == [{"session": str(client.session_id), "ids": ["1"]}]


def test_new_session_carries_the_release_of_a_lost_one(proxy: Proxy, client: baton.Client, name: str) -> None:
    miss_deadline = shorten_ttl(proxy)
    proxy.rules[RELEASE] = proxy.rules["/v1/session/close"] = lambda request: BAD_GATEWAY
    with pytest.raises(baton.Lost), client.lock(name):
        miss_deadline(client)
    assert client.lock(name).acquire(blocking=False)
    proxy.rules.clear()


def test_each_attempt_of_a_renewal_carries_the_pending_releases(
    baton_server: Server, proxy: Proxy, client: baton.Client, name: str
) -> None:
    shorten_ttl(proxy)
    proxy.rules[RENEW] = lambda request: BAD_GATEWAY
    assert client.health(PATIENCE).healthy
    eventually(lambda: proxy.seen(RENEW))
    leave_pending(proxy, client, name)
    eventually(lambda: proxy.seen(RENEW)[-1].body["releases"] == ["1"])
    del proxy.rules[RENEW]
    await_line(baton_server, name, 0)


def test_pending_releases_share_one_call(proxy: Proxy, client: baton.Client, name: str) -> None:
    for index in range(3):
        leave_pending(proxy, client, f"{name}-{index}")
    eventually(lambda: any(request.body["ids"] == ["1", "2", "3"] for request in proxy.seen(RELEASE)))


@pytest.mark.parametrize("response", [reply({}), refusal("PERMISSION_DENIED")])
def test_unconfirmed_release_is_sent_again(
    baton_server: Server, proxy: Proxy, client: baton.Client, name: str, response: bytes
) -> None:
    proxy.once(RELEASE, lambda request: response)
    with client.lock(name):
        pass
    assert line(baton_server, name) == []


@pytest.mark.parametrize(
    "resource",
    [
        lambda client, name: client.lock(name, background_release=True),
        lambda client, name: client.rlock(name, background_release=True),
        lambda client, name: client.rwlock(name, background_release=True).write,
        lambda client, name: client.election(name).campaign(background_release=True),
        lambda client, name: client.semaphore(name, 1, background_release=True),
    ],
    ids=["lock", "rlock", "rwlock", "campaign", "semaphore"],
)
def test_background_release_does_not_wait_and_close_ends_its_hold(
    proxy: Proxy, client: baton.Client, other: baton.Client, name: str, resource: Callable[..., baton.Lock]
) -> None:
    proxy.rules[RELEASE] = hang
    with resource(client, name):
        pass
    client.close()
    assert resource(other, name).acquire(blocking=False)


@pytest.mark.parametrize("is_awaited", [False, True])
def test_only_a_release_that_a_caller_waits_for_moves_the_client(
    baton_server: Server, proxy: Proxy, name: str, is_awaited: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("baton._core.hedge.DELAYS", (3600, 3600))
    proxy.rules[RELEASE] = lambda request: BAD_GATEWAY
    with baton.Client([proxy.endpoint, baton_server.endpoint], ttl=3600, command_timeout=3600) as client:
        with client.lock(name, background_release=not is_awaited):
            pass
        await_line(baton_server, name, 0)
        client.counter(name).get()
    assert bool(proxy.seen("/v1/counter")) != is_awaited


@pytest.mark.usefixtures("lingering")
@pytest.mark.parametrize(("suffix", "blocking"), [("", True), ("-other", True), ("", False)])
def test_background_release_needs_no_call_if_an_acquisition_follows(
    baton_server: Server, proxy: Proxy, client: baton.Client, name: str, suffix: str, blocking: bool
) -> None:
    assert client.lock(name + suffix).acquire(blocking)
    assert len(line(baton_server, name)) + len(line(baton_server, name + "-other")) == 1
    assert not client._inner._engine().is_releasing()
    assert not proxy.seen(RELEASE)


@pytest.mark.usefixtures("lingering")
def test_try_carries_no_unrelated_release(baton_server: Server, client: baton.Client, name: str) -> None:
    assert client.lock(name + "-other").acquire(blocking=False)
    assert line(baton_server, name)


def test_hold_is_invalid_while_its_release_lingers(lingering: baton.Hold) -> None:
    assert lingering.lost.is_set()
    with pytest.raises(baton.Lost):
        lingering.check()


@pytest.mark.usefixtures("lingering")
def test_waiter_keeps_its_turn_before_the_acquisition_that_carries_the_release(
    baton_server: Server, client: baton.Client, other: baton.Client, name: str
) -> None:
    waiter = background(other.lock(name).acquire)
    await_line(baton_server, name, 2)
    background(client.lock(name).acquire)
    assert waiter.result(PATIENCE)


@pytest.mark.usefixtures("lingering")
@pytest.mark.parametrize("response", [refusal("PERMISSION_DENIED"), reply({"id": "2", "state": "WAITING"})])
def test_acquisition_that_does_not_confirm_a_release_makes_it_due(
    baton_server: Server, proxy: Proxy, client: baton.Client, name: str, response: bytes
) -> None:
    proxy.rules[ACQUIRE] = lambda request: response
    background(client.lock(name + "-other").acquire)
    await_line(baton_server, name, 0)


@pytest.mark.usefixtures("lingering")
def test_release_does_not_wait_for_an_acquisition_that_hangs(
    baton_server: Server, proxy: Proxy, client: baton.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(releases, "_TAKEN_LINGER", 0.05)
    proxy.rules[ACQUIRE] = hang
    background(client.lock(name + "-other").acquire)
    await_line(baton_server, name, 0)


@pytest.mark.usefixtures("lingering")
def test_close_sends_a_lingering_release_even_if_the_session_stays_open(
    baton_server: Server, client: baton.Client, name: str
) -> None:
    assert client.lock(name + "-in-use").acquire(blocking=False)
    client.close()
    await_line(baton_server, name, 0)


def test_release_reports_a_revoked_session(proxy: Proxy, client: baton.Client, name: str) -> None:
    proxy.rules[RELEASE] = lambda request: refusal("SESSION_EXPIRED")
    with pytest.raises(baton.Lost) as raised, client.lock(name):
        pass
    assert raised.value.code == "SESSION_EXPIRED"


def test_waiter_keeps_a_grant_that_it_learns_of_at_its_timeout(
    baton_server: Server, client: baton.Client, other: baton.Client, name: str, time_out: Callable[[], None]
) -> None:
    with other.lock(name):
        waiter = background(client.lock(name, timeout=3600).acquire)
        token = await_line(baton_server, name, 2)[1]["fencing_token"]
    time_out()
    assert (waiter.result(PATIENCE), line(baton_server, name)[0]["fencing_token"]) == (True, token)


def test_withdrawn_waiter_is_busy_and_sends_no_release(
    baton_server: Server,
    proxy: Proxy,
    client: baton.Client,
    other: baton.Client,
    name: str,
    time_out: Callable[[], None],
) -> None:
    time_out()
    with other.lock(name):
        assert not client.lock(name, timeout=3600).acquire()
        assert (len(line(baton_server, name)), proxy.seen(RELEASE)) == (1, [])


def test_stale_withdrawal_is_repeated_with_a_new_id(
    proxy: Proxy, client: baton.Client, other: baton.Client, name: str, time_out: Callable[[], None]
) -> None:
    def lose_busy(request: Seen) -> bytes:
        response = proxy.forward(request)
        return refusal("STALE_HOLD_ID") if request.body["no_wait"] and request.body["id"] == "1" else response

    proxy.rules[ACQUIRE] = lose_busy
    time_out()
    with other.lock(name):
        assert not client.lock(name, timeout=3600).acquire()


def test_renewals_report_grants_and_losses_without_the_stream(
    baton_server: Server, proxy: Proxy, client: baton.Client, other: baton.Client, name: str
) -> None:
    shorten_ttl(proxy)
    proxy.rules[WATCH] = hang
    lock = client.lock(name)
    with other.lock(name):
        waiter = background(lambda: lock.acquire() and lock.held)
        await_line(baton_server, name, 2)
    baton_server.revoke(held := waiter.result(PATIENCE))
    assert held.lost.wait(PATIENCE)


def test_stream_that_never_opens_logs_one_warning(
    proxy: Proxy, client: baton.Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("baton._core.session._BLOCKED_STREAM_DELAY", 0.01)
    shorten_ttl(proxy)
    proxy.rules[WATCH] = lambda request: BAD_GATEWAY
    assert client.health(PATIENCE).healthy
    eventually(lambda: len(proxy.seen(WATCH)) > 4)
    assert caplog.text.count("a proxy that buffers responses") == 1
