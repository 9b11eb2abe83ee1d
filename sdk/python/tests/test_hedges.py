"""A timeout is not a failure: hedges, and when they move the client."""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Callable
from typing import Any

import pytest
from support import (
    PATIENCE,
    Mock,
    Proxy,
    Seen,
    await_line,
    background,
    dead_endpoint,
    eventually,
    refusal,
    reply,
    shorten_ttl,
)
from test_batches import BATCH, add_to, serve
from test_visibility import granting

import baton
from baton._core import hedge, timing
from baton._core.session import Session
from baton._core.transport import Request
from baton.testing import Server

COUNTER, RENEW, WATCH = "/v1/counter", "/v1/session/renew", "/v1/session/watch"
SEVEN = reply({"value": "7"})
UNHURRIED: dict[str, Any] = {"command_timeout": 3600}


@pytest.fixture(autouse=True)
def short_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hedge, "DELAYS", (0.05, 0.05))
    # No hedge is dropped, however slow the machine is.
    monkeypatch.setattr(hedge, "_LIFETIME", 10_000)


def hang(request: Seen) -> None:
    """Responds to nothing, until the client closes the connection."""
    request.connection.recv(1)


def endpoint_of(client: baton.Client) -> str:
    return str(client._inner._engine().transport.route.member.endpoint)


def session_of(client: baton.Client) -> Session:
    return eventually(lambda: client.health(PATIENCE) and client._inner._engine()._session)


def send(client: baton.Client, request: Request) -> Request:
    client._run(lambda: client._inner._engine().send(request))
    return request


def warm_up(client: baton.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Passes the floor check, and leaves an idle connection that the next call is sent on before any hedge."""
    with monkeypatch.context() as patch:
        patch.setattr(hedge, "DELAYS", (3600, 3600))
        client.counter("warm").get()


def unless_warming(script: Callable[[Seen], bytes | None]) -> Callable[[Seen], bytes | None]:
    return lambda request: SEVEN if request.body.get("counter") == "warm" else script(request)


def test_slow_member_keeps_its_client_and_its_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    def respond_late(request: Seen) -> bytes | None:
        if request.connection is not first.requests[0].connection:
            return hang(request)
        return eventually(lambda: second.requests) and SEVEN

    with Mock(unless_warming(respond_late)) as first, Mock(hang) as second:
        with baton.Client([first.endpoint, second.endpoint], **UNHURRIED) as client:
            warm_up(client, monkeypatch)
            assert [client.counter("c").add(), client.counter("c").add(), endpoint_of(client)] == [7, 7, first.endpoint]
            eventually(lambda: not second.connections)


def test_hedge_passes_a_failed_endpoint_and_moves_the_client_from_a_hung_one() -> None:
    with dead_endpoint(silent=True) as hung, dead_endpoint() as failed, Mock(serve) as third:
        with baton.Client([hung, failed, third.endpoint], **UNHURRIED) as client:
            assert (client.counter("c").add(), endpoint_of(client)) == (7, third.endpoint)


def test_hedge_does_not_move_the_client_from_a_member_that_responds(monkeypatch: pytest.MonkeyPatch) -> None:
    has_responded = threading.Event()

    def respond_afterwards(request: Seen) -> bytes | None:
        return has_responded.wait(PATIENCE) and SEVEN if request.path == COUNTER else hang(request)

    with Mock(unless_warming(lambda request: hang(request) if request.path == COUNTER else SEVEN)) as first:
        with Mock(respond_afterwards) as second, baton.Client([first.endpoint, second.endpoint], **UNHURRIED) as client:
            warm_up(client, monkeypatch)
            slow = background(client.counter("c").get)
            eventually(lambda: second.requests)
            send(client, Request("/v1/other", {}))
            has_responded.set()
            assert (slow.result(PATIENCE), endpoint_of(client)) == (7, first.endpoint)


def test_write_whose_hedge_is_denied_has_an_unknown_outcome(monkeypatch: pytest.MonkeyPatch) -> None:
    with Mock(unless_warming(hang)) as first, Mock(lambda request: refusal("PERMISSION_DENIED")) as second:
        with baton.Client([first.endpoint, second.endpoint], **UNHURRIED) as client:
            warm_up(client, monkeypatch)
            with pytest.raises(baton.OutcomeUnknown):
                client.counter("c").add()


def test_hedge_does_not_wait_for_a_hung_login() -> None:
    with Mock(hang) as first, Mock(lambda request: reply({"token": "t", "value": "7"})) as second:
        with baton.Client([first.endpoint, second.endpoint], user="u:p", **UNHURRIED) as client:
            assert client.counter("c").get() == 7


@pytest.mark.parametrize("silent", [False, True])
def test_cleanup_reaches_another_endpoint_without_moving_the_client(silent: bool) -> None:
    with dead_endpoint(silent=silent) as dead, Mock(serve) as second:
        with baton.Client([dead, second.endpoint], **UNHURRIED) as client:
            send(client, Request(COUNTER, {}, is_cleanup=True))
            assert endpoint_of(client) == f"http://{dead}"


def test_late_response_counts_from_when_its_own_attempt_was_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    arrivals: list[float] = []

    def respond_late(request: Seen) -> bytes | None:
        if request.connection is not mock.requests[0].connection:
            return hang(request)
        arrivals.append(timing.now())
        return eventually(lambda: len(mock.requests) > 3) and SEVEN

    with Mock(unless_warming(respond_late)) as mock, baton.Client(mock.endpoint, **UNHURRIED) as client:
        warm_up(client, monkeypatch)
        assert send(client, Request(COUNTER, {})).sent < arrivals[0]


def test_unanswered_hedges_are_dropped_but_not_the_first_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hedge, "_LIFETIME", 2)
    dropped = threading.Semaphore(0)

    def respond_after_drops(request: Seen) -> bytes | None:
        if request.connection is mock.requests[0].connection:
            return SEVEN if all(dropped.acquire(timeout=PATIENCE) for _ in range(3)) else None
        with contextlib.suppress(OSError):
            hang(request)
        return dropped.release()

    with Mock(unless_warming(respond_after_drops)) as mock, baton.Client(mock.endpoint, **UNHURRIED) as client:
        warm_up(client, monkeypatch)
        assert background(client.counter("c").get).result(PATIENCE) == 7


def test_hedge_needs_no_slot() -> None:
    with dead_endpoint(silent=True) as hung, Mock(serve) as second:
        with baton.Client([hung, second.endpoint], **UNHURRIED) as client:
            for call in [background(send, client, Request("/v1/other", {})) for _ in range(20)]:
                call.result(PATIENCE)


def test_batch_is_hedged_as_a_whole() -> None:
    with dead_endpoint(silent=True) as hung, Mock(serve) as second:
        assert add_to(f"{hung},{second.endpoint}", "abc", **UNHURRIED) == [7] * 3
    assert {len(request.body["calls"]) for request in second.seen(BATCH)} == {2}


def test_batch_ends_once_all_of_its_calls_have_given_up() -> None:
    async def main() -> None:
        async with baton.aio.Client(mock.endpoint, **UNHURRIED) as client:
            calls = [asyncio.ensure_future(client.counter(name).add()) for name in "abc"]
            await asyncio.to_thread(eventually, lambda: len(mock.seen(BATCH)) > 1)
            for call in calls:
                call.cancel()
            await asyncio.to_thread(eventually, lambda: not mock.connections)

    with Mock(hang) as mock:
        asyncio.run(main())


@pytest.mark.parametrize("dns", ["hangs", "fails"])
def test_hedge_reaches_a_known_address_without_dns(monkeypatch: pytest.MonkeyPatch, dns: str) -> None:
    ended = threading.Event()

    def look_up(*arguments: object, flags: int, **options: object) -> list[Any]:
        if not flags and answers:
            return answers.pop()
        if not flags and dns == "hangs":
            ended.wait(2 * PATIENCE)
        raise socket.gaierror

    with Mock(unless_warming(hang)) as first, Mock(serve) as second:
        answers = [
            [(socket.AF_INET, socket.SOCK_STREAM, 0, "", each._server.server_address) for each in (first, second)]
        ]
        monkeypatch.setattr(socket, "getaddrinfo", look_up)
        with baton.Client("baton.test", **UNHURRIED) as client:
            warm_up(client, monkeypatch)
            assert background(client.counter("c").get).result(PATIENCE) == 7
        ended.set()


def test_only_a_session_that_waits_for_nothing_postpones_its_first_hedge(
    baton_server: Server, proxy: Proxy, other: baton.Client, name: str
) -> None:
    def announced() -> int:
        return int(proxy.seen(RENEW)[-1].headers["Grpc-Metadata-Baton-Attempt-Timeout"].removesuffix("m"))

    shorten_ttl(proxy)
    with other.lock(name), baton.Client(proxy.endpoint, ttl=600) as client:
        assert client.health(PATIENCE).healthy
        eventually(lambda: proxy.seen(RENEW) and announced() > 60_000)
        background(client.lock(name).acquire)
        await_line(baton_server, name, 2)
        eventually(lambda: announced() == 50)


@pytest.mark.parametrize(("ttl", "least", "most"), [(1, 0, 0), (3600, 2600, 2880)])
def test_an_idle_renewal_is_hedged_shortly_before_the_deadline(ttl: int, least: int, most: int) -> None:
    request = Request(RENEW, {})
    with granting(1000 * ttl) as member, baton.Client(member.endpoint) as client:
        session_of(client)._describe_renewal(request)
    assert least <= request.first_hedge_delay <= most


@pytest.mark.parametrize(("took", "delay"), [(1, 20), (1000, 3600)])
def test_a_slow_renewal_delays_the_stream_by_at_most_one_ttl(took: int, delay: int) -> None:
    with granting(3_600_000) as member, baton.Client(member.endpoint) as client:
        session = session_of(client)
        session._renewal_time = took
        assert session._reopen_delay() == delay


def test_large_body_lengthens_the_hedge_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    with Mock(lambda request: SEVEN) as member, baton.Client(member.endpoint, **UNHURRIED) as client:
        warm_up(client, monkeypatch)
        assert send(client, Request("/v3/kv/put", {"value": "x" * 2**20})).hedge_delay == pytest.approx(16.05)


def test_proxy_that_refuses_the_sessions_stream_does_not_move_the_client(
    proxy: Proxy, other: baton.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hedge, "DELAYS", (3600, 3600))
    proxy.rules[WATCH] = lambda request: reply(b"", 502)
    with other.lock(name), Mock(hang) as second:
        with baton.Client([proxy.endpoint, second.endpoint], ttl=3600, **UNHURRIED) as client:
            background(client.lock(name).acquire)
            eventually(lambda: len(proxy.seen(WATCH)) > 1)
            assert second.requests == []
