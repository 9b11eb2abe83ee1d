"""A busy client's short calls go to the leader that its member names."""

import asyncio
from collections.abc import Callable, Iterator

import pytest
from support import PATIENCE, Proxy, Seen, await_line, background, eventually, refusal, reply
from test_hedges import endpoint_of, hang

import baton
from baton._core import hedge, shortcut
from baton.testing import Server

COUNTER, ACQUIRE, RELEASE = "/v1/counter", "/v1/session/acquire", "/v1/session/release"


@pytest.fixture(autouse=True)
def long_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hedge, "DELAYS", (3600, 3600))
    monkeypatch.setattr(shortcut, "_HINT_LIFETIME", 3600)


@pytest.fixture
def leader(baton_server: Server) -> Iterator[Proxy]:
    with Proxy(baton_server.endpoint) as leader:
        yield leader


@pytest.fixture
def follower(proxy: Proxy, leader: Proxy) -> Proxy:
    header = f"\r\nBaton-Leader: not a URL,https://unknown.invalid:2379,{leader.endpoint.upper()}\r\n".encode()
    proxy.rules[COUNTER] = lambda request: proxy.forward(request).replace(b"\r\n", header, 1)
    return proxy


@pytest.fixture
def client(follower: Proxy, leader: Proxy, name: str) -> Iterator[baton.Client]:
    """A client that has got a hint with its first increment of the counter `name`."""
    with baton.Client([follower.endpoint, leader.endpoint], ttl=3600, command_timeout=3600) as client:
        client.counter(name).add()
        yield client


def test_only_short_writes_go_to_the_leader(client: baton.Client, leader: Proxy, name: str) -> None:
    with client.lock(name) as held:
        held.put(f"{name}-key", "value")
    assert [request.path for request in leader.requests] == [ACQUIRE, RELEASE]


def test_batches_go_to_the_leader(follower: Proxy, leader: Proxy, name: str) -> None:
    async def main() -> None:
        async with baton.aio.Client([follower.endpoint, leader.endpoint], command_timeout=3600) as client:
            await client.counter(name).add()
            await asyncio.gather(*(client.counter(name).add() for _ in range(3)))

    asyncio.run(main())
    assert leader.seen(f"{COUNTER}/batch")


def test_hint_at_an_endpoint_that_is_not_configured_is_ignored(follower: Proxy, leader: Proxy, name: str) -> None:
    with baton.Client(follower.endpoint) as client:
        assert [client.counter(name).add() for _ in range(2)] == [1, 2]
    assert not leader.requests


def test_hint_expires(follower: Proxy, leader: Proxy, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shortcut, "_HINT_LIFETIME", 0.2)
    with baton.Client([follower.endpoint, leader.endpoint], command_timeout=3600) as client:
        eventually(lambda: client.counter(name).add() and len(follower.seen(COUNTER)) > 1)


@pytest.mark.parametrize(
    "failure",
    [
        lambda leader, request: reply(b"", 502),
        lambda leader, request: leader.forward(request) and None,
        lambda leader, request: refusal("OVERLOADED"),
        lambda leader, request: refusal("UNAUTHENTICATED"),
    ],
    ids=["proxy error", "lost response", "overloaded", "unknown token"],
)
def test_failure_at_the_leader_is_retried_once_at_the_clients_member(
    client: baton.Client, follower: Proxy, leader: Proxy, name: str, failure: Callable[[Proxy, Seen], bytes | None]
) -> None:
    leader.rules[COUNTER] = lambda request: failure(leader, request)
    assert [client.counter(name).add() for _ in range(2)] == [2, 3]
    assert (len(leader.requests), endpoint_of(client)) == (1, follower.endpoint)


def test_call_leaves_a_hung_leader(
    client: baton.Client, follower: Proxy, leader: Proxy, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shortcut, "PER_HEDGE", 100_000)
    leader.rules[COUNTER] = hang
    assert (client.counter(name).add(), endpoint_of(client)) == (2, follower.endpoint)


def test_refusal_of_the_leader_is_final(client: baton.Client, other: baton.Client, leader: Proxy, name: str) -> None:
    with other.lock(name):
        assert not any(client.lock(name).acquire(blocking=False) for _ in range(2))
    assert len(leader.seen(ACQUIRE)) == 2


def test_waiter_that_the_leader_has_queued_gets_its_grant(
    baton_server: Server, client: baton.Client, other: baton.Client, leader: Proxy, name: str
) -> None:
    lock = client.lock(name)
    with other.lock(name):
        waiter = background(lock.acquire)
        await_line(baton_server, name, 2)
    assert waiter.result(PATIENCE)
    lock.release()
    assert leader.seen(ACQUIRE)


def test_close_ends_the_connections_to_the_leader(client: baton.Client, leader: Proxy, name: str) -> None:
    client.counter(name).add()
    assert leader.connections
    client.close()
    eventually(lambda: not leader.connections)
