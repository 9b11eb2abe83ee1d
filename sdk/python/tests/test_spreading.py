"""The order of endpoints and addresses, and failback."""

import asyncio
import socket

import pytest
from support import Mock, Proxy, eventually, reply
from test_process import run

import baton
from baton._core import transport
from baton._core.config import load
from baton.testing import Server

WATCH, PROBE = "/v1/session/watch", "/v3/kv/range"


def test_order_is_read_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BATON_ENDPOINT_ORDER", "Listed")
    assert (load(None, {}).shuffles, load(None, {"endpoint_order": "random"}).shuffles) == (False, True)
    monkeypatch.setenv("BATON_ENDPOINT_ORDER", "nearest")
    with pytest.raises(baton.Invalid, match="BATON_ENDPOINT_ORDER 'nearest'"):
        load(None, {})


def test_seeded_forked_children_draw_their_own_orders(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("BATON_ENDPOINT_ORDER")
    program = """
        import random
        for _ in range(3):
            if os.fork() == 0:
                random.seed(1)
                print([each.endpoint for each in client._inner._engine().transport.members], flush=True)
                os._exit(0)
            os.wait()
    """
    orders = run(",".join(f"unused:{port}" for port in range(1, 20)), "", program).splitlines()
    assert len({order for order in orders if order.startswith("[Endpoint")}) == 3


def test_clients_spread_over_the_addresses_of_a_name(monkeypatch: pytest.MonkeyPatch) -> None:
    async def call() -> bool:
        async with baton.aio.Client(first.endpoint, endpoint_order="random") as client:
            await client.counter("c").get()
        return bool(first.requests and second.requests)

    with Mock(lambda request: reply({})) as first, Mock(lambda request: reply({})) as second:
        found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", each._server.server_address) for each in (first, second)]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *arguments, **options: found)
        eventually(lambda: asyncio.run(call()))


def test_client_fails_back_once_its_first_endpoint_serves(
    baton_server: Server, proxy: Proxy, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transport, "_FAILBACK_DELAY", 0.01)
    proxy.cut()
    with Proxy(baton_server.endpoint) as second, baton.Client([proxy.endpoint, second.endpoint]) as client:
        with client.lock(name), client.config(name + "-config") as view:
            eventually(lambda: second.seen(WATCH) and len(proxy.seen(PROBE)) >= 2)
            assert not proxy.seen(WATCH)
            proxy.down = False
            eventually(lambda: proxy.seen(WATCH))
            assert (view.is_current, proxy.seen("/v3/watch")) == (True, [])
        assert proxy.seen("/v1/session/release")


def test_idle_connection_is_closed_after_the_server_has_closed_it() -> None:
    with Mock(lambda request: reply({})) as mock, baton.Client(mock.endpoint) as client:
        client.counter("c").get()
        [connection] = mock.connections
        connection.shutdown(socket.SHUT_WR)
        eventually(lambda: not mock.connections)
